package vr_test

import (
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/replication/vr"
	"github.com/viewline/viewline/replication/vr/core"
)

// breakingReader returns a number of chunks and then an error.
type breakingReader struct {
	replication.ChunkReader
	chunks int
	then   error
	taken  *atomic.Int64
}

func (b *breakingReader) Next() (replication.Chunk, error) {
	if b.chunks == 0 {
		return replication.Chunk{}, b.then
	}
	b.chunks--
	chunk, err := b.ChunkReader.Next()
	if err == nil {
		b.taken.Add(1)
	}
	return chunk, err
}

// corruptingReader changes a byte of each chunk with an index for which bad is true.
type corruptingReader struct {
	replication.ChunkReader
	bad func(index uint64) bool
}

func (r *corruptingReader) Next() (replication.Chunk, error) {
	chunk, err := r.ChunkReader.Next()
	if err == nil && r.bad(chunk.Index) {
		chunk.Data = append([]byte(nil), chunk.Data...)
		chunk.Data[len(chunk.Data)/2] ^= 1
	}
	return chunk, err
}

// lateGroup is a group of which one replica is down and needs a checkpoint of 8 full chunks and more.
func lateGroup(t *testing.T, configure func(*vr.Options)) (g *group, late int) {
	g = newGroup(t, 3, func(o *vr.Options) {
		o.CheckpointEvery = 20
		if configure != nil {
			configure(o)
		}
	})
	g.mustCommit(1, 10)
	leader, _ := g.primary()
	late = g.backups(leader)[0]
	g.stop(late)
	for i := range g.machines {
		g.machines[i].Pad(2 << 20)
	}
	g.mustCommit(11, 100)
	for _, i := range g.backups(late) {
		require.NoError(t, g.replicas[i].Checkpoint(t.Context()))
	}
	return g, late
}

func (g *group) tamper(how func(header []byte, chunks replication.ChunkReader) ([]byte, replication.ChunkReader, error)) {
	g.network.mu.Lock()
	defer g.network.mu.Unlock()
	g.network.tamper = how
}

// A failed fetch resumes at the next missing chunk, so no chunk is sent twice.
func TestInterruptedFetchResumes(t *testing.T) {
	t.Parallel()
	synctest.Test(t, testInterruptedFetchResumes)
}

func testInterruptedFetchResumes(t *testing.T) {
	g, late := lateGroup(t, nil)
	var taken, streams atomic.Int64
	g.tamper(func(header []byte, chunks replication.ChunkReader) ([]byte, replication.ChunkReader, error) {
		streams.Add(1)
		return header, &breakingReader{ChunkReader: chunks, chunks: 2, then: errCut, taken: &taken}, nil
	})
	g.start(late)
	g.converged(100)
	values := g.replicas[late].Measure().Values
	require.GreaterOrEqual(t, streams.Load(), int64(5))
	require.EqualValues(t, 9, taken.Load())
	require.EqualValues(t, streams.Load()-1, values["checkpoint_fetch_resumes"])
	require.EqualValues(t, 1, values["checkpoint_fetches"])
	require.Zero(t, values["checkpoint_fetches_failed"]+values["checkpoint_fetch_done_bytes"]+values["checkpoint_fetch_total_bytes"])
}

// A fetch resumes after the fetching replica restarts.
func TestFetchResumesAfterARestart(t *testing.T) {
	t.Parallel()
	synctest.Test(t, testFetchResumesAfterARestart)
}

func testFetchResumesAfterARestart(t *testing.T) {
	g, late := lateGroup(t, nil)
	var taken atomic.Int64
	g.tamper(func(header []byte, chunks replication.ChunkReader) ([]byte, replication.ChunkReader, error) {
		if taken.Load() > 0 {
			return nil, nil, errCut
		}
		return header, &breakingReader{ChunkReader: chunks, chunks: 5, then: errCut, taken: &taken}, nil
	})
	g.start(late)
	g.eventually("a part is here", func() bool { return taken.Load() == 5 })
	g.stop(late)
	g.tamper(func(header []byte, chunks replication.ChunkReader) ([]byte, replication.ChunkReader, error) {
		return header, &breakingReader{ChunkReader: chunks, chunks: 100, taken: &taken}, nil
	})
	g.start(late)
	g.converged(100)
	require.EqualValues(t, 9, taken.Load())
	require.EqualValues(t, 1, g.replicas[late].Measure().Values["checkpoint_fetch_resumes"])
}

// A corrupt chunk is fetched again, from another member if the first always corrupts it.
func TestADamagedChunkIsFetchedAgain(t *testing.T) {
	t.Parallel()
	for name, times := range map[string]int64{"once": 1, "as long as that member is asked": 4} {
		testutil.RunVirtual(t, name, func(t *testing.T) {
			g, late := lateGroup(t, nil)
			var damaged atomic.Int64
			g.tamper(func(header []byte, chunks replication.ChunkReader) ([]byte, replication.ChunkReader, error) {
				return header, &corruptingReader{ChunkReader: chunks, bad: func(index uint64) bool { return index == 3 && damaged.Add(1) <= times }}, nil
			})
			g.start(late)
			g.converged(100)
			values := g.replicas[late].Measure().Values
			require.EqualValues(t, times, values["checkpoint_chunks_refused"])
			require.Equal(t, times == 4, values["checkpoint_fetches_failed"] > 0)
		})
	}
}

// fetchWhileNewerAreWritten interrupts a lagging replica's fetch after four chunks, and resumes it after the others
// have written four newer checkpoints. held is their HoldCheckpointsMax. It returns the replica's measures and the
// number of chunks sent.
func fetchWhileNewerAreWritten(t *testing.T, held int, configure ...func(*vr.Options)) (values map[string]uint64, chunks int64) {
	t.Helper()
	g, late := lateGroup(t, func(o *vr.Options) {
		o.HoldCheckpointsMax, o.FetchTimeout = held, waitTimeout
		for _, change := range configure {
			change(o)
		}
	})
	var taken atomic.Int64
	var once sync.Once
	reached, goOn := make(chan struct{}), make(chan struct{})
	g.tamper(func(header []byte, chunks replication.ChunkReader) ([]byte, replication.ChunkReader, error) {
		if taken.Load() == 4 {
			once.Do(func() {
				close(reached)
				<-goOn
			})
		}
		return header, &breakingReader{ChunkReader: chunks, chunks: 4, then: errCut, taken: &taken}, nil
	})
	g.start(late)
	<-reached
	for last := 120; last <= 180; last += 20 {
		g.mustCommit(last-19, last, late)
		for _, i := range g.backups(late) {
			require.NoError(t, g.replicas[i].Checkpoint(t.Context()))
		}
	}
	close(goOn)
	g.converged(180)
	return g.replicas[late].Measure().Values, taken.Load()
}

// TestACheckpointIsHeldWhileItIsFetched: newer ones are written meanwhile, and the fetch still completes, and
// continues with the log above it.
func TestACheckpointIsHeldWhileItIsFetched(t *testing.T) {
	t.Parallel()
	synctest.Test(t, testACheckpointIsHeldWhileItIsFetched)
}

func testACheckpointIsHeldWhileItIsFetched(t *testing.T) {
	values, chunks := fetchWhileNewerAreWritten(t, 1000)
	require.EqualValues(t, 9, chunks)
	require.Zero(t, values["checkpoint_fetches_replaced"])
	require.EqualValues(t, 1, values["checkpoint_fetches"])
	require.NotZero(t, values["transfer_entries"])
}

// After HoldCheckpointsMax newer checkpoints, a held one is released and the newest is fetched instead.
func TestCheckpointIsNotHeldForever(t *testing.T) {
	t.Parallel()
	synctest.Test(t, testCheckpointIsNotHeldForever)
}

func testCheckpointIsNotHeldForever(t *testing.T) {
	values, _ := fetchWhileNewerAreWritten(t, 1)
	require.EqualValues(t, 1, values["checkpoint_fetches_replaced"])
}

// Checkpoints of files are frequent even if the state is large and its transfer slow. They must not end a hold sooner
// than whole checkpoints would.
func TestHoldIsMeasuredInLongestIntervals(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		everyMax uint64
		bytes    int
		replaced uint64
	}{
		"within an interval":  {everyMax: 1000},
		"too many operations": {everyMax: 20, replaced: 1},
		"too many bytes":      {everyMax: 1000, bytes: 16, replaced: 1},
	} {
		testutil.RunVirtual(t, name, func(t *testing.T) {
			if test.bytes > 0 { // it writes many checkpoints
				testutil.SkipUnlessFullOrRace(t)
			}
			values, _ := fetchWhileNewerAreWritten(t, 1, withFiles, func(o *vr.Options) {
				o.CheckpointEveryMax, o.CheckpointBytes = test.everyMax, test.bytes
			})
			require.Equal(t, test.replaced, values["checkpoint_fetches_replaced"])
		})
	}
}

// A held checkpoint is released when it has no more readers.
func TestIdleHeldCheckpointIsReleased(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newMemoryGroup(t, 3, func(o *vr.Options) { o.CheckpointEvery = 10 })
		g.mustCommit(1, 10)
		leader, _ := g.primary()
		late := g.backups(leader)[0]
		g.stop(late)
		for _, last := range []int{30, 60} { // the second checkpoint compacts the missing entries
			g.mustCommit(last-19, last, late)
			for _, i := range g.backups(late) {
				require.NoError(t, g.replicas[i].Checkpoint(t.Context()))
			}
		}
		g.start(late)
		g.converged(50)
		heldAt := func() (count uint64) {
			for _, i := range g.backups(late) {
				count += g.replicas[i].Measure().Values["checkpoints_held"]
			}
			return count
		}
		require.NotZero(t, heldAt())
		time.Sleep(vr.HoldTimeoutDefault + time.Second)
		require.Zero(t, heldAt())
		g.closeAll()
	})
}

// The rate limit allows at most one of the 9 chunks every quarter of a second.
func TestServingIsRateLimited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newMemoryGroup(t, 3, func(o *vr.Options) { o.CheckpointEvery, o.ServeBytesPerSecond = 10, 4*vr.ServeBytesPerSecondMin })
		g.mustCommit(1, 10)
		leader, _ := g.primary()
		late := g.backups(leader)[0]
		g.stop(late)
		for i := range g.machines {
			g.machines[i].Pad(2 << 20)
		}
		// A log begins at the checkpoint before the newest, and the automatic ones depend on the goroutines' order.
		for _, first := range []int{11, 36} {
			g.mustCommit(first, first+24)
			g.converged(uint64(first + 24))
			for _, i := range g.backups(late) {
				require.NoError(t, g.replicas[i].Checkpoint(t.Context()))
			}
		}
		began := time.Now()
		g.start(late)
		g.converged(60)
		require.GreaterOrEqual(t, time.Since(began), 8*time.Second/4)
		require.Less(t, time.Since(began), 4*time.Second)
		g.closeAll()
	})
}

// TestAtMostTwoCheckpointsAreServed: a request for a third checkpoint, while two are being fetched, has to go to
// another replica.
func TestAtMostTwoCheckpointsAreServed(t *testing.T) {
	synctest.Test(t, testAtMostTwoCheckpointsAreServed)
}

func testAtMostTwoCheckpointsAreServed(t *testing.T) {
	g := newMemoryGroup(t, 1, nil)
	asking := g.network.join(99)
	fetch := func() (replication.ChunkReader, error) {
		_, chunks, err := asking.FetchCheckpoint(t.Context(), core.ReplicaID(1), replication.CheckpointRequest{})
		return chunks, err
	}
	_, err := fetch()
	require.ErrorIs(t, err, vr.ErrNoCheckpoint)
	var open []replication.ChunkReader
	for i := range 3 {
		g.mustCommit(i+1, i+1)
		require.NoError(t, g.replicas[0].Checkpoint(t.Context()))
		chunks, err := fetch()
		if i < 2 {
			require.NoError(t, err, fmt.Sprint(i))
			open = append(open, chunks)
		} else {
			require.ErrorContains(t, err, "other checkpoints are being fetched")
		}
	}
	require.NoError(t, open[0].Close())
	require.NoError(t, open[0].Close())
	chunks, err := fetch()
	require.NoError(t, err)
	_, err = open[0].Next()
	require.ErrorIs(t, err, replication.ErrCheckpointGone)
	_, err = open[1].Next()
	require.NoError(t, err)
	require.NoError(t, open[1].Close())
	require.NoError(t, chunks.Close())
	_, _, err = asking.FetchCheckpoint(t.Context(), 1, replication.CheckpointRequest{Resume: []byte{0xff}})
	require.Error(t, err)
}
