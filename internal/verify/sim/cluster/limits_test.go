package cluster

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// TestLimitsAndExpiry runs two fault profiles more often than DrawParams does.
func TestLimitsAndExpiry(t *testing.T) {
	for name, profile := range map[string]func(*Params){"limits": overflows, "expiry": expiryInFailover} {
		t.Run(name, func(t *testing.T) {
			r := mutant{profile: profile}
			totals := Batch{Start: *start, Count: max(*seedCount/20, 3), Params: r.params}.Run(t.Context())
			for _, failure := range totals.Failures {
				t.Errorf("seed %d: %.300q", failure.Seed, failure.Problems)
			}
			require.Positive(t, totals.Coverage[EventChange])
			require.Positive(t, totals.Coverage[EventRefusal])
		})
	}
}
