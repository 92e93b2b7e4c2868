package vr

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/base/env"
	"github.com/viewline/viewline/replication/vr/core"
)

// largeFiles is a checkpoint of files of 4 GiB that is never read.
type largeFiles struct{ HeldCheckpoint }

func (largeFiles) Identity() CheckpointIdentity {
	return CheckpointIdentity{Meta: core.CheckpointMeta{Op: 10}, Files: true}
}
func (largeFiles) Bytes() uint64 { return 4 << 30 }
func (largeFiles) Close() error  { return nil }

// The receiver asks for the log only after it has unpacked the files. If the log is gone by then, it starts over.
func TestLogIsHeldWhileFilesAreUnpacked(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newCheckpointServer(env.Machine(), Options{HoldTimeout: HoldTimeoutDefault, HoldCheckpointsMax: holdCheckpointsMax})
		held, err := s.add(largeFiles{})
		require.NoError(t, err)
		s.leave(held)
		time.Sleep(2 * time.Minute)
		require.EqualValues(t, 10, s.advance(20, true))
		time.Sleep(3 * time.Minute)
		require.Zero(t, s.advance(30, true))
	})
}

// Each fetch has its own goroutine. The race detector checks that they share the checkpoint safely.
func TestConcurrentFetchesShareAHeldCheckpoint(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newCheckpointServer(env.Machine(), Options{}.withDefaults())
		var fetches sync.WaitGroup
		for range 4 {
			held, err := s.add(largeFiles{})
			require.NoError(t, err)
			fetches.Go(func() {
				time.Sleep(time.Second)
				s.leave(held)
			})
		}
		require.Equal(t, 1, s.count())
		fetches.Wait()
		synctest.Sleep(time.Hour)
		require.Zero(t, s.count(), "it is released after the last fetch")
	})
}

func TestLargeCheckpointIsHeldLongerWithAnArchive(t *testing.T) {
	for want, storage := range map[int]archiveStorage{17: nil, 33: struct{ archiveStorage }{}} {
		options := Options{}.withDefaults()
		l := &eventLoop{Replica: &Replica{options: options}}
		l.checkpointServer, l.archive.storage = newCheckpointServer(env.Machine(), options), storage
		_, err := l.checkpointServer.add(largeFiles{})
		require.NoError(t, err)
		checkpoints := 0
		for ; l.checkpointServer.count() > 0; checkpoints++ {
			l.holdInterval.add(1, options.CheckpointBytes)
			l.checkpointServer.advance(20, l.takeHoldInterval())
		}
		require.Equal(t, want, checkpoints)
	}
}
