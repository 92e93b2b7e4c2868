package group

import (
	"errors"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/omit"
	"github.com/viewline/viewline/internal/testutil"
	"github.com/viewline/viewline/replication/vr/core"
)

// Disks are rolled back without a new incarnation. Members that remember the replica's acknowledgements keep it out. In
// a few groups no running member has seen one, and data may be lost. No other replica ever reports its own disk as
// rolled back. Without the rule, every rolled-back replica takes part.
func TestOldCopiesOfDisks(t *testing.T) {
	testutil.SkipUnlessMutants(t)
	run := func(omitted omit.Set) (forgotten, replaced, lost int) {
		var runner Runner
		for seed := range uint64(600) {
			report := runner.Run(Options{
				Seed: seed + 1, Omit: omitted, OldCopies: true, OutcomesOnly: true, Durability: ChoiceSync, Leases: LeasesOff,
				Calm: without(t, "damage,reconfiguration,stale,witnesses,behind"),
			})
			switch {
			case errors.Is(report.Stopped, core.ErrForgotten):
				forgotten++
			case errors.Is(report.Stopped, core.ErrReplaced):
				replaced++
			case report.Violation != nil:
				require.NotEqual(t, claimRuns, report.Violation.Claim, "seed %d: %v", seed+1, report.Violation)
				lost++
			}
		}
		return forgotten, replaced, lost
	}
	forgotten, replaced, lost := run(0)
	t.Logf("%d were kept out, %d times the newer history stopped, %d lost something before that", forgotten, replaced, lost)
	without, more, worse := run(omit.Of(core.RuleReminded))
	t.Logf("without the rule: %d, %d and %d", without, more, worse)
	require.Zero(t, without)
	require.Greater(t, forgotten, 10*(replaced+lost))
}
