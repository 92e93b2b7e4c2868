package vr_test

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/parts/rows"
	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/replication/internal/testjournal"
	"github.com/viewline/viewline/replication/vr"
	"github.com/viewline/viewline/replication/vr/internal/faults"
	"github.com/viewline/viewline/replication/vr/storage"
)

// fileJournal is a journal whose checkpoints consist of files: the padding, and pieces of the operations.
type fileJournal struct{ *journal }

type fileJournalSnapshot struct {
	testjournal.Snapshot
	padding int
}

func withFiles(o *vr.Options) { o.StateMachine = fileJournal{o.StateMachine.(*journal)} }

func (j fileJournal) Snapshot() (replication.Snapshot, error) {
	snapshot, err := j.journal.Snapshot()
	data := snapshot.(testjournal.Snapshot)
	padding, _ := binary.Uvarint(data)
	return fileJournalSnapshot{data, int(padding)}, err
}

func (s fileJournalSnapshot) WriteFiles(head io.Writer, files replication.FileWriter) error {
	data := []byte(s.Snapshot)
	for _, piece := range slices.AppendSeq([][]byte{data[:s.padding]}, slices.Chunk(data[s.padding:], 500)) {
		id := replication.FileID(sha256.Sum256(piece))
		if !files.Keep(id) {
			if _, err := files.Create(func(w io.Writer) error { _, err := w.Write(piece); return err }); err != nil {
				return err
			}
		}
		if _, err := head.Write(id[:]); err != nil {
			return err
		}
	}
	return nil
}

func (j fileJournal) RestoreFiles(head io.Reader, files replication.FileReader) error {
	ids, err := io.ReadAll(head)
	if err != nil {
		return err
	}
	var pieces []io.Reader
	for id := range slices.Chunk(ids, sha256.Size) {
		file, err := files.Open(replication.FileID(id))
		if err != nil {
			return err
		}
		defer file.Close()
		pieces = append(pieces, file)
	}
	return j.Restore(io.MultiReader(pieces...))
}

// largestFile returns the path of the largest immutable file in a directory.
func largestFile(t *testing.T, directory string) (largest string) {
	t.Helper()
	paths, err := filepath.Glob(filepath.Join(directory, "file-*"))
	require.NoError(t, err)
	size := int64(0)
	for _, path := range paths {
		if status, err := os.Stat(path); err == nil && status.Size() > size {
			largest, size = path, status.Size()
		}
	}
	require.NotEmpty(t, largest)
	return largest
}

// A large file does not postpone checkpoints, and is written only once.
func TestScheduleFollowsTheHead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newMemoryGroup(t, 1, func(o *vr.Options) { o.CheckpointEvery, o.CheckpointEveryMax = 20, 60; withFiles(o) })
		g.machines[0].Pad(1 << 20)
		for n := range 5 {
			g.mustCommit(20*n+1, 20*n+20)
			g.eventually("the checkpoint is written", func() bool { return g.replicas[0].Measure().Values["checkpoints"] == uint64(n+1) })
		}
		require.InDelta(t, 1<<20, g.replicas[0].Measure().Values["checkpoint_bytes"], 5000)
		require.EqualValues(t, 8, g.replicas[0].Measure().Values["checkpoint_files_created"])
		require.EqualValues(t, 8, g.replicas[0].Measure().Values["checkpoint_files_kept"])
	})
}

// A transfer of files resumes after a restart, and the receiver's next checkpoint keeps them.
func TestFileTransferResumes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g, late := lateGroup(t, withFiles)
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
			return header, &breakingReader{ChunkReader: chunks, chunks: 2, then: errCut, taken: &taken}, nil
		})
		g.start(late)
		g.converged(100)
		require.EqualValues(t, 9, taken.Load())
		g.mustCommit(101, 101)
		g.converged(101)
		require.NoError(t, g.replicas[late].Checkpoint(t.Context()))
		require.InDelta(t, 500, g.replicas[late].Measure().Values["checkpoint_bytes"], 499)
	})
}

// Senders find a damaged file only at its end. They write it again, and the receiver discards what it got before.
func TestDamagedFileIsRewritten(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g, late := lateGroup(t, withFiles)
		for _, i := range g.backups(late) {
			require.NoError(t, os.WriteFile(largestFile(t, g.directories[i]), bytes.Repeat([]byte{1}, 2<<20), 0o600))
		}
		g.start(late)
		g.converged(100)
		damages := uint64(0)
		for i := range g.replicas {
			require.NoError(t, g.replicas[i].Status().Failure)
			damages += g.replicas[i].Measure().Values["damages"]
		}
		require.NotZero(t, damages)
	})
}

// A replica without peers repairs a damaged file from its state, before a restart would need it.
func TestCheckpointRepairsADamagedFile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t, 1, withFiles)
		g.machines[0].Pad(1000)
		for n := 1; n <= 2; n++ {
			g.mustCommit(n, n)
			require.NoError(t, g.replicas[0].Checkpoint(t.Context()))
			if n == 1 {
				require.NoError(t, os.WriteFile(largestFile(t, g.directories[0]), make([]byte, 1000), 0o600))
			}
		}
		require.EqualValues(t, 1, g.value(0, "damages"))
		g.stop(0)
		g.start(0)
		g.converged(2)
	})
}

// In every durability mode, a replica restarts from its files, and recovers from the others if one is missing.
func TestMissingFileIsRepaired(t *testing.T) {
	for _, durability := range durabilities() {
		testutil.RunVirtualParallel(t, durability.String(), func(t *testing.T) {
			g := newLossyGroup(t, 3, durability)
			configure := g.change
			g.change = func(o *vr.Options) { configure(o); withFiles(o) }
			for i := range 3 {
				g.stop(i)
				g.open(i, durability)
			}
			g.mustCommit(1, 120)
			g.converged(120)
			for i := range 3 {
				require.NoError(t, g.replicas[i].Checkpoint(t.Context()))
			}
			for _, damages := range []uint64{0, 1, 0} {
				g.stop(0)
				if path := largestFile(t, g.directories[0]); damages > 0 {
					require.NoError(t, os.Remove(path))
				}
				g.open(0, durability)
				require.Equal(t, damages, g.replicas[0].Measure().Values["damages"])
				g.eventually("it takes part", func() bool { return g.protocol(0) == "normal" })
				g.converged(120)
			}
		})
	}
}

// logWatcher sets seen when a log line contains text.
type logWatcher struct {
	text string
	seen *atomic.Bool
}

func (w logWatcher) Write(line []byte) (int, error) {
	if bytes.Contains(line, []byte(w.text)) {
		w.seen.Store(true)
	}
	return len(line), nil
}

// A replica whose storage or state machine lacks the option writes single streams, which the others can restore. It
// refuses a checkpoint of files with a clear error, and keeps its own.
func TestReplicaWithoutFileSupport(t *testing.T) {
	for missing, hide := range map[string]func(*vr.Options){
		"vr.FileStorage":           func(o *vr.Options) { o.Storage = struct{ vr.Storage }{o.Storage} },
		"replication.FileRestorer": func(o *vr.Options) { o.StateMachine = struct{ replication.StateMachine }{o.StateMachine} },
	} {
		testutil.RunVirtual(t, missing, func(t *testing.T) {
			plain := map[replication.ReplicaID]bool{1: true, 2: true}
			var logged atomic.Bool
			logger := slog.New(slog.NewTextHandler(logWatcher{"does not implement " + missing, &logged}, nil))
			g := newMemoryGroup(t, 3, func(o *vr.Options) {
				if withFiles(o); plain[o.Self] {
					hide(o)
				}
				o.CheckpointEvery, o.Logger = 10, logger
			})
			lag := func(late, first, last int) {
				g.stop(late)
				for n := first; n < last; n += 20 {
					g.mustCommit(n, n+19)
					g.converged(uint64(n + 19))
					for _, i := range g.backups(late) {
						require.NoError(t, g.replicas[i].Checkpoint(t.Context()))
					}
				}
				g.start(late)
			}
			lag(2, 1, 60)
			g.converged(60)
			require.NotZero(t, g.replicas[2].Measure().Values["checkpoint_fetches"])
			require.Zero(t, g.replicas[0].Measure().Values["checkpoint_files_created"])

			g.stop(1)
			plain[2] = false
			g.start(1)
			lag(0, 61, 120)
			g.eventually("the cause is logged", logged.Load)
			require.EqualValues(t, 60, g.replicas[0].Status().Checkpoint)

			g.stop(1)
			plain[2] = true
			_, err := g.open(1)
			require.ErrorIs(t, err, vr.ErrFileCheckpoint)
			require.ErrorContains(t, err, missing)
		})
	}
}

// A full disk fails only the checkpoint, as it does without files.
func TestFileCheckpointOnAFullDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		failing := faults.NewFailing(storage.NewMemory(), faults.Fault{Call: faults.CallCheckpointWrite, Nth: 3, Err: vr.ErrNoSpace})
		g := newGroupOver(t, []vr.Storage{failing}, withFiles)
		g.mustCommit(1, 5)
		require.ErrorIs(t, g.replicas[0].Checkpoint(t.Context()), vr.ErrNoSpace)
		g.mustCommit(6, 10)
		require.NoError(t, g.replicas[0].Checkpoint(t.Context()))
		g.stop(0)
		g.start(0)
		g.converged(10)
	})
}

func TestClosedRowStoreFailsOnlyTheCheckpoint(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newMemoryGroup(t, 1, func(o *vr.Options) {
			o.StateMachine = closedRows{fileJournal{o.StateMachine.(*journal)}}
		})
		g.mustCommit(1, 5)
		require.ErrorIs(t, g.replicas[0].Checkpoint(t.Context()), rows.ErrClosed)
		g.mustCommit(6, 10)
	})
}

type (
	closedRows         struct{ fileJournal }
	closedRowsSnapshot struct{ testjournal.Snapshot }
)

func (closedRows) Snapshot() (replication.Snapshot, error) { return closedRowsSnapshot{}, nil }

func (closedRowsSnapshot) WriteFiles(io.Writer, replication.FileWriter) error { return rows.ErrClosed }
