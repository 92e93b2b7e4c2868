package cluster

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// TestLimitsAndExpiry runs the two fault profiles more often than Drawn does.
func TestLimitsAndExpiry(t *testing.T) {
	for name, profile := range map[string]func(*Params){"limits": limits, "expiry": expiry} {
		t.Run(name, func(t *testing.T) {
			r := row{mix: profile}
			totals := Play{Start: *start, Count: max(*seedCount/20, 10), Params: r.params}.Run(t.Context())
			for _, failure := range totals.Failures {
				t.Errorf("seed %d: %.300q", failure.Seed, failure.Problems)
			}
			require.Positive(t, totals.Coverage[EventChange])
			require.Positive(t, totals.Coverage[EventRefusal])
		})
	}
}
