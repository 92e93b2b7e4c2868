package storage

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/replication/internal/codec"
	"github.com/viewline/viewline/replication/vr"
	"github.com/viewline/viewline/replication/vr/core"
)

// membershipOf returns an epoch's membership, which is empty before the first reconfiguration.
func membershipOf(epoch int) core.EncodedMembership {
	if epoch == 0 {
		return ""
	}
	membership := core.Membership{
		Epoch: core.EpochNumber(epoch), Op: core.OpNumber(10 * epoch), View: 2, Hash: 3, LargestID: core.ReplicaID(3 + epoch), Previous: []core.ReplicaID{1, 2, 3},
		Members: []core.Member{{ID: 1}, {ID: 2}, {ID: core.ReplicaID(3 + epoch), Address: fmt.Sprint("host:", epoch)}},
	}
	return membership.Encode()
}

// reconfigured turns the last entry into a RECONFIGURATION. previous is the hash before the first entry.
func reconfigured(previous core.Hash, entries []core.Entry) []core.Entry {
	n := len(entries)
	if n == 0 {
		return nil
	}
	if n > 1 {
		previous = entries[n-2].Hash
	}
	last := entries[n-1]
	last.Kind, last.Hash = core.EntryReconfiguration, core.Chained(previous, last.Op, last.View|reconfigurationBit, last.Payload).Hash
	return append(entries[:n-1:n-1], last)
}

// An entry's kind survives a reload. The newest membership survives batches without one, a truncation, and the
// replacement of the log.
func TestEpochs(t *testing.T) {
	forEachStorage(t, func(t *testing.T, storage vr.Storage, reopen func(vr.Storage) vr.Storage) {
		entries := reconfigured(0, chain(0, 1, 6, 1, 100))
		require.True(t, entries[5].Follows(entries[4].Hash))
		state := core.HardState{View: 1, LastNormalView: 1, Commit: 6}
		require.NoError(t, storage.Write(vr.Batch{HardState: &state, Entries: entries, Sync: true}))
		storage = reopen(storage)
		require.Equal(t, vr.Loaded{HardState: state, Entries: entries}, withoutFlags(loaded(t, storage)))
		for epoch := 1; epoch < 4; epoch++ {
			state.Membership = membershipOf(epoch)
			require.NoError(t, storage.Write(vr.Batch{HardState: &state}))
			more := chain(entries[len(entries)-1].Hash, entries[len(entries)-1].Op+1, entries[len(entries)-1].Op+5, core.ViewNumber(epoch), 100)
			more = reconfigured(entries[len(entries)-1].Hash, more)
			require.NoError(t, storage.Write(vr.Batch{Entries: more[:2], Sync: true}))
			require.NoError(t, storage.Write(vr.Batch{Truncate: true, TruncateAbove: more[0].Op, Entries: more[1:], Sync: true}))
			entries = append(entries, more...)
			storage = reopen(storage)
			require.Equal(t, vr.Loaded{HardState: state, Entries: entries}, withoutFlags(loaded(t, storage)))
		}
		meta := core.CheckpointMeta{Op: 900, View: 9, Hash: 77, Membership: membershipOf(7)}
		writeCheckpoint(t, storage, meta, []byte("of another epoch"))
		state.Membership, state.Commit = membershipOf(7), 900
		require.NoError(t, storage.Write(vr.Batch{HardState: &state, Truncate: true, TruncateAbove: 10, TruncateBelow: 901, Sync: true}))
		require.Equal(t, vr.Loaded{HardState: state, Entries: []core.Entry{}, Checkpoint: meta}, withoutFlags(loaded(t, reopen(storage))))
	})
}

// In every durability mode, the membership is on disk when Write returns, and survives a crash.
func TestAMembershipIsAPromise(t *testing.T) {
	forEachMode(t, func(t *testing.T, log Log, durability Durability) {
		directory := created(t, log)
		storage := openedIn(t, directory, durability)
		loaded(t, storage)
		for epoch := range 4 {
			state := core.HardState{View: 1, LastNormalView: 1, Membership: membershipOf(epoch)}
			require.NoError(t, storage.Write(vr.Batch{HardState: &state}))
			require.Equal(t, state, loadAfterCrash(t, directory, durability).HardState)
		}
	})
}

// A damaged membership prevents the replica from starting, and so does a membership in a format that has none.
func TestADamagedMembershipIsDamage(t *testing.T) {
	forEachLog(t, func(t *testing.T, log Log) {
		for name, value := range map[string][]byte{
			"torn": encodeMembership(membershipOf(1))[:20], "short": {1, 2}, "no membership": codec.AppendSum([]byte("nothing")), "empty": codec.AppendSum(nil),
		} {
			directory := created(t, log)
			disk := opened(t, directory)
			require.NoError(t, disk.Write(vr.Batch{HardState: &core.HardState{View: 1, Membership: membershipOf(1)}, Sync: true}))
			require.NoError(t, disk.Close())
			rewrite(t, directory, bucketState, keyMembership, value)
			_, err := Open(directory, Options{})
			require.ErrorIs(t, err, ErrDamaged, name)
			require.ErrorContains(t, err, keyMembership)
		}
	})
}
