package group

import (
	"errors"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/omit"
	"github.com/viewline/viewline/internal/testutil"
	"github.com/viewline/viewline/replication/vr/core"
)

// Replicas' disks are replaced with old copies, and no operator notices. Members that remember what such a replica
// told them keep it out. In a few groups no running member had been told, and something may be lost. No other replica
// ever mistakes its own disk for an old copy. Without the rule every one of them takes part.
func TestOldCopiesOfDisks(t *testing.T) {
	testutil.SkipUnlessMutants(t)
	play := func(omitted omit.Set) (forgotten, replaced, lost int) {
		var player Player
		for seed := range uint64(600) {
			report := player.Run(Options{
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
	forgotten, replaced, lost := play(0)
	t.Logf("%d were kept out, %d times the newer history stopped, %d lost something before that", forgotten, replaced, lost)
	without, more, worse := play(omit.Of(core.RuleReminded))
	t.Logf("without the rule: %d, %d and %d", without, more, worse)
	require.Zero(t, without)
	require.Greater(t, forgotten, 10*(replaced+lost))
}
