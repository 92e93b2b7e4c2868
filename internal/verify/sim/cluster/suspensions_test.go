package cluster

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// A primary whose clock has stood still takes its lease for valid, and serves an overwritten value. The same seeds pass
// without leases.
func TestStoppedClocksBreakOnlyLeases(t *testing.T) {
	withLeases := mutant{profile: func(p *Params) {
		suspensions(p)
		p.Leases = true
	}}
	totals := Batch{Start: 1, Count: 500, FailuresMax: 1, Params: withLeases.params}.Run(t.Context())
	require.NotEmpty(t, totals.Failures)
	failure := totals.Failures[0]
	t.Logf("with leases, seed %d: %q", failure.Seed, failure.Problems)
	require.Regexp(t, `^(check: |GetLatest of )`, failure.Problems[0])

	withoutLeases := mutant{profile: suspensions}
	totals = Batch{Start: 1, Count: failure.Seed, Params: withoutLeases.params}.Run(t.Context())
	for _, failure := range totals.Failures {
		t.Error(describeFailure(failure, nameOf(suspensions)))
	}
}
