package vr_test

import (
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/testing/tempdir"
	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/replication/internal/testjournal"
	"github.com/viewline/viewline/replication/vr"
	"github.com/viewline/viewline/replication/vr/storage"
)

// unreadableMachine cannot read its own files.
type unreadableMachine struct{ testjournal.Journal }

func (*unreadableMachine) Snapshot() (replication.Snapshot, error) { return nil, syscall.EIO }

// Without a shutdown marker, the only replica of a group could not start again.
func TestIOErrorOfTheStateMachineLeavesTheLogComplete(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		directory := tempdir.New(t)
		require.NoError(t, storage.Create(directory))
		for range 2 {
			disk, err := storage.Open(directory, storage.Options{Durability: vr.DurabilityAsync})
			require.NoError(t, err)
			t.Cleanup(func() { _ = disk.Close() })
			replica, err := vr.Open(vr.Options{
				Self: 1, Members: []replication.ReplicaID{1}, Storage: disk, Durability: vr.DurabilityAsync,
				StateMachine: &unreadableMachine{},
			})
			require.NoError(t, err)
			event := <-replica.Events()
			for !event.Leading {
				event = <-replica.Events()
			}
			replica.Submit(event.View, []byte("operation"), func(replication.Result) {})
			synctest.Wait()
			require.ErrorIs(t, replica.Checkpoint(t.Context()), syscall.EIO)
			require.NoError(t, replica.Close())
		}
	})
}
