package storage

import (
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/replication/vr"
	"github.com/viewline/viewline/replication/vr/core"
)

// openWithoutTimer opens an asyncDisk that never flushes in the background.
func openWithoutTimer(t *testing.T, directory string) *asyncDisk {
	t.Helper()
	storage := openedIn(t, directory, DurabilityAsync).(*asyncDisk)
	storage.timer = time.AfterFunc(time.Hour, func() {})
	loaded(t, storage)
	return storage
}

// After any writes, a crash leaves an earlier state of an async log, no older than the last promise.
func TestAsyncCrashLeavesAnEarlierState(t *testing.T) {
	forEachLog(t, testAsyncCrashLeavesAnEarlierState)
}

func testAsyncCrashLeavesAnEarlierState(t *testing.T, log Log) {
	random := rand.New(rand.NewPCG(21, 22))
	directory := created(t, log)
	storage, twin := openWithoutTimer(t, directory), NewMemory()
	states := []vr.Loaded{loaded(t, twin)}
	promised, lost, kept := 0, 0, 0
	var commit core.OpNumber
	for step := 1; step <= 250; step++ {
		batch := randomBatch(random, twin, step, &commit)
		batch.Sync = random.IntN(8) == 0
		checkpointed := batch.TruncateBelow > 0
		if checkpointed {
			meta := core.CheckpointMeta{Op: commit, Hash: hashAt(twin, commit)}
			writeCheckpoint(t, storage, meta, nil)
			writeCheckpoint(t, twin, meta, nil)
		}
		before := loaded(t, twin).HardState
		require.NoError(t, storage.Write(batch), "step %d", step)
		require.NoError(t, twin.Write(batch), "step %d", step)
		states = append(states, loaded(t, twin))
		if batch.Sync || step == 1 || batch.HardState != nil && batch.HardState.View != before.View {
			promised = step
		}
		if random.IntN(20) == 0 {
			require.NoError(t, storage.flush())
			promised = step
		}
		got := withoutFlags(loadAfterCrash(t, directory, DurabilityAsync))
		found := latestOf(states, got)
		require.GreaterOrEqual(t, found, promised, "step %d", step)
		if found < step {
			lost++
		} else {
			kept++
		}
	}
	t.Logf("%d kills lost something, %d nothing", lost, kept)
	require.Greater(t, lost, 50)
	require.Greater(t, kept, 50)
	require.NoError(t, storage.MarkClean())
	require.NoError(t, storage.Close())
	got := loadAfterCrash(t, directory, DurabilityAsync)
	require.True(t, got.Clean)
	require.Equal(t, len(states)-1, latestOf(states, withoutFlags(got)), "a clean shutdown loses nothing")
}

// latestOf returns the last state that equals got, or -1. Checkpoints are durable separately from the log, and the
// disk may keep more old entries.
func latestOf(states []vr.Loaded, got vr.Loaded) int {
	for n := len(states) - 1; n >= 0; n-- {
		want := states[n]
		if want.HardState == got.HardState && sameSuffix(want.Entries, got.Entries) {
			return n
		}
	}
	return -1
}

func sameSuffix(want, got []core.Entry) bool {
	if len(want) == 0 || len(got) < len(want) {
		return len(got) == len(want)
	}
	got = got[len(got)-len(want):]
	for i := range want {
		if want[i].Op != got[i].Op || want[i].Hash != got[i].Hash || want[i].Kind != got[i].Kind {
			return false
		}
	}
	return true
}

func hashAt(memory *Memory, op core.OpNumber) core.Hash {
	held := memory.getContents()
	if op == held.extent.base {
		return held.extent.baseHash
	}
	return held.entries[op-held.extent.base-1].Hash
}

// randomBatch returns a batch that is contiguous with twin, sometimes with a new view. If it truncates the head of the
// log, the caller must first write a checkpoint at commit.
func randomBatch(random *rand.Rand, twin *Memory, step int, commit *core.OpNumber) vr.Batch {
	held := twin.getContents()
	batch, last := vr.Batch{}, held.extent.last
	if random.IntN(4) == 0 && last > held.extent.base {
		batch.Truncate = true
		batch.TruncateAbove = max(*commit, last-min(last, core.OpNumber(random.IntN(10))), held.extent.base)
		last = min(last, batch.TruncateAbove)
	}
	if random.IntN(5) == 0 && *commit > held.extent.base {
		batch.TruncateBelow = *commit - core.OpNumber(random.IntN(int(*commit-held.extent.base)))
	}
	if !batch.Truncate || last > 0 {
		batch.Entries = chain(hashAt(twin, last), last+1, last+core.OpNumber(random.IntN(6)), core.ViewNumber(step), random.IntN(400))
		if step%7 == 0 {
			batch.Entries = reconfigured(hashAt(twin, last), batch.Entries)
		}
	}
	if batch.TruncateBelow == 0 && random.IntN(2) == 0 {
		end := last + core.OpNumber(len(batch.Entries))
		*commit = max(*commit, end-min(end, core.OpNumber(random.IntN(5))))
		batch.HardState = &core.HardState{
			View: core.ViewNumber(1 + step/20), LastNormalView: core.ViewNumber(1 + step/20), Commit: *commit, Membership: membershipOf(step / 30),
		}
	}
	return batch
}

// A queued batch is flushed within flushInterval, even if no other write follows.
func TestAsyncFlushesWithinInterval(t *testing.T) { forEachLog(t, testAsyncFlushesWithinInterval) }

func testAsyncFlushesWithinInterval(t *testing.T, log Log) {
	directory := created(t, log)
	synctest.Test(t, func(t *testing.T) {
		storage := openedIn(t, directory, DurabilityAsync)
		loaded(t, storage)
		entries := chain(0, 1, 20, 1, 10)
		require.NoError(t, storage.Write(vr.Batch{HardState: &core.HardState{View: 1}, Sync: true}))
		before := storage.Syncs()
		for i := range entries {
			require.NoError(t, storage.Write(vr.Batch{Entries: entries[i : i+1]}))
		}
		time.Sleep(flushInterval - time.Millisecond)
		synctest.Wait()
		require.Equal(t, before, storage.Syncs())
		require.Empty(t, loadAfterCrash(t, directory, DurabilityAsync).Entries)
		time.Sleep(2 * time.Millisecond)
		synctest.Wait()
		before += firstWriteSyncs(log)
		require.Equal(t, before, storage.Syncs(), "twenty batches are one write")
		require.Equal(t, entries, loadAfterCrash(t, directory, DurabilityAsync).Entries)
		time.Sleep(time.Minute)
		synctest.Wait()
		require.Equal(t, before, storage.Syncs(), "no pending hints, so no write")
		hint := core.HardState{View: 1, Commit: 9}
		require.NoError(t, storage.Write(vr.Batch{HardState: &hint}))
		time.Sleep(time.Minute)
		synctest.Wait()
		require.Equal(t, before, storage.Syncs(), "a hint alone is not worth an fsync")
		require.NoError(t, storage.Close())
		require.Equal(t, hint, loadAfterCrash(t, directory, DurabilityAsync).HardState)
	})
}

// A large queue is flushed in the background at once, and by Write if the background flush falls behind.
func TestAsyncQueueIsBounded(t *testing.T) { forEachLog(t, testAsyncQueueIsBounded) }

func testAsyncQueueIsBounded(t *testing.T, log Log) {
	large := chain(0, 1, 30, 1, 1<<20)
	synctest.Test(t, func(t *testing.T) {
		storage := openedIn(t, created(t, log), DurabilityAsync)
		loaded(t, storage)
		require.NoError(t, storage.Write(vr.Batch{HardState: &core.HardState{View: 1}, Sync: true}))
		before := storage.Syncs()
		require.NoError(t, storage.Write(vr.Batch{Entries: large[:4]}))
		synctest.Wait()
		require.Equal(t, before+firstWriteSyncs(log), storage.Syncs(), "without time passing")
		require.NoError(t, storage.Close())
	})
	storage := openWithoutTimer(t, created(t, log))
	require.NoError(t, storage.Write(vr.Batch{HardState: &core.HardState{View: 1}, Sync: true}))
	before := storage.Syncs()
	for i := range large {
		require.NoError(t, storage.Write(vr.Batch{Entries: large[i : i+1]}))
		require.Less(t, storage.bytes, queuedBytesMax)
		if i < 15 {
			require.Equal(t, before, storage.Syncs())
		}
	}
	require.Equal(t, before+firstWriteSyncs(log), storage.Syncs())
}

// firstWriteSyncs returns the fsyncs for the first entries: a transaction, and with LogWAL a new segment.
func firstWriteSyncs(log Log) uint64 { return map[Log]uint64{LogBolt: 2, LogWAL: 4}[log] }

// The next call returns the error of a background flush, and no shutdown marker is written.
func TestAsyncFlushErrorIsReported(t *testing.T) { forEachLog(t, testAsyncFlushErrorIsReported) }

func testAsyncFlushErrorIsReported(t *testing.T, log Log) {
	directory := created(t, log)
	storage, err := Open(directory, Options{Durability: DurabilityAsync, segments: smallSegments()})
	require.NoError(t, err)
	loaded(t, storage)
	entries := chain(0, 1, 2, 1, 10)
	require.NoError(t, storage.Write(vr.Batch{Entries: entries[:1], Sync: true}))
	require.NoError(t, storage.Write(vr.Batch{Entries: entries[1:]}))
	breakFiles(t, storage.(*asyncDisk).Disk)
	require.Error(t, storage.(*asyncDisk).flush())
	require.ErrorIs(t, storage.Write(vr.Batch{}), ErrFailed)
	require.ErrorIs(t, storage.MarkClean(), ErrFailed)
	require.NoError(t, storage.Close())
	require.NoError(t, storage.Close())
	require.ErrorIs(t, storage.Write(vr.Batch{}), ErrClosed)
	got := loadAfterCrash(t, directory, DurabilityAsync)
	require.False(t, got.Clean)
	require.Equal(t, entries[:1], got.Entries)
}

// ErrGap in a queued batch fails the storage, because Write has already accepted the batch.
func TestAsyncGapFailsTheStorage(t *testing.T) { forEachLog(t, testAsyncGapFailsTheStorage) }

func testAsyncGapFailsTheStorage(t *testing.T, log Log) {
	storage := openWithoutTimer(t, created(t, log))
	entries := chain(0, 1, 9, 1, 10)
	require.NoError(t, storage.Write(vr.Batch{Entries: entries[:1], Sync: true}))
	require.NoError(t, storage.Write(vr.Batch{Entries: entries[5:]}))
	require.ErrorIs(t, storage.MarkClean(), ErrGap)
	require.ErrorIs(t, storage.Write(vr.Batch{}), ErrFailed)
}

// A queued batch restarts the log at a fetched checkpoint, and a newer checkpoint is written before the flush.
func TestQueuedBatchKeepsItsCheckpoint(t *testing.T) {
	forEachLog(t, testQueuedBatchKeepsItsCheckpoint)
}

func testQueuedBatchKeepsItsCheckpoint(t *testing.T, log Log) {
	directory := created(t, log)
	storage := openWithoutTimer(t, directory)
	require.NoError(t, storage.Write(vr.Batch{HardState: &core.HardState{View: 4}, Entries: chain(0, 1, 10, 1, 10), Sync: true}))
	require.NoError(t, storage.Write(vr.Batch{HardState: &core.HardState{View: 4, Commit: 7}}))
	writeCheckpoint(t, storage, core.CheckpointMeta{Op: 1000, View: 4, Hash: 77}, []byte("of another"))
	require.NoError(t, storage.Write(vr.Batch{TruncateBelow: 1001, HardState: &core.HardState{View: 4, Commit: 1000}}))
	after := chain(77, 1001, 1009, 4, 10)
	require.NoError(t, storage.Write(vr.Batch{Entries: after}))
	writeCheckpoint(t, storage, core.CheckpointMeta{Op: 1003, View: 4, Hash: after[2].Hash}, []byte("its own"))
	require.NoError(t, storage.flush())
	got := loadAfterCrash(t, directory, DurabilityAsync)
	require.Equal(t, after, got.Entries)
	require.Equal(t, core.OpNumber(1000), got.HardState.Commit)
}
