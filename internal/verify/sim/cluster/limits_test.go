package cluster

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/testing/search"
)

// TestLimitsAndExpiry runs two fault profiles more often than DrawParams does.
func TestLimitsAndExpiry(t *testing.T) {
	for name, profile := range map[string]func(*Params){"limits": overflows, "expiry": expiryInFailover} {
		t.Run(name, func(t *testing.T) {
			r := mutant{profile: profile}
			totals := runSeeds(t, max(seedCount/20, 3), r.params)
			if search.Requested() {
				return
			}
			require.Positive(t, totals.Coverage[EventChange])
			require.Positive(t, totals.Coverage[EventRefusal])
		})
	}
}
