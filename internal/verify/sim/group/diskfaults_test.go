package group

import (
	"errors"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/base/omit"
	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/replication/vr/core"
)

// Damage is found at each start until the log is replaced, even if checkpoints are installed meanwhile.
func TestDamageIsFoundUntilTheLogIsReplaced(t *testing.T) {
	d := disk{}
	d.install(checkpoint{meta: core.CheckpointMeta{Op: 4}})
	d.write(core.Batch{Entries: entriesOf(1, 2, 3, 4, 5, 6), TruncateBelow: 3})
	require.NoError(t, d.sync())
	d.entryFrom = 6
	require.Equal(t, entriesOf(3, 4, 5), d.restored().Entries)
	require.True(t, d.restored().Damaged)
	d.checkpointAt = 4
	require.Empty(t, d.restored().Entries, "there is no state below them")
	d.install(checkpoint{meta: core.CheckpointMeta{Op: 2}})
	require.Zero(t, d.restored().Checkpoint, "the damaged one is newer")
	d.install(checkpoint{meta: core.CheckpointMeta{Op: 5}})
	require.EqualValues(t, 5, d.restored().Checkpoint.Op)
	require.True(t, d.restored().Damaged)
	d.write(core.Batch{Replace: &core.CheckpointMeta{Op: 5}, Entries: entriesOf(6, 7)})
	require.NoError(t, d.sync())
	require.False(t, d.restored().Damaged)
	require.Equal(t, entriesOf(6, 7), d.restored().Entries)
}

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
				Calm: without(t, "damage,reconfiguration,stale,witnesses,behind,archive"),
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
	forgotten, replaced, lost := run("")
	t.Logf("%d were kept out, %d times the newer history stopped, %d lost something before that", forgotten, replaced, lost)
	without, more, worse := run(omit.Of("core.RuleOldStorageStops"))
	t.Logf("without the rule: %d, %d and %d", without, more, worse)
	require.Zero(t, without)
	require.Greater(t, forgotten, 10*(replaced+lost))
}
