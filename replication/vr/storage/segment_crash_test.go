package storage

import (
	"errors"
	"math/rand/v2"
	"os"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/replication/internal/wal"
	"github.com/viewline/viewline/replication/internal/wal/waltest"
	"github.com/viewline/viewline/replication/vr"
	"github.com/viewline/viewline/replication/vr/core"
)

// TestEveryCrashOfTheWAL simulates a power loss after every file operation, during random batches with view changes and
// truncations, in segments of a few batches. Load must return all acknowledged data, and all or none of the batch in
// flight. Sometimes the run continues from the recovered state. Sometimes a call fails: the run then restarts without a
// power loss, and what that Load returns must survive the next one.
func TestEveryCrashOfTheWAL(t *testing.T) { testEveryCrash(t, false) }

// TestEveryCrashOfTheJournal does the same with a journal, which another log keeps overwriting.
func TestEveryCrashOfTheJournal(t *testing.T) {
	testutil.SkipUnlessFull(t)
	testEveryCrash(t, true)
}

func testEveryCrash(t *testing.T, journaled bool) {
	seeds := uint64(1)
	if *sweepAll {
		seeds = 40
	}
	// The files contain random identifiers, so a seed does not fix the run. More seeds follow until every case has occurred.
	var all crashCounts
	for seed := uint64(0); seed < seeds || !all.cover(int(seeds)); seed++ {
		require.Less(t, seed, seeds+10, "some cases are too rare: %+v", all)
		run := &crashRun{t: t, random: rand.New(rand.NewPCG(seed, 99)), counts: &all, journaled: journaled}
		run.run(120)
	}
	t.Logf("%+v", all)
}

// crashCounts counts the cases of a run. After a cut, the batch in flight was found (InFlight) or not (Before). Unconfirmed
// means that a last batch had to be written again.
type crashCounts struct{ Cuts, InFlight, Before, Torn, Restarts, Failures, Unconfirmed int }

// cover reports whether each case has occurred often enough for a number of seeds.
func (c crashCounts) cover(seeds int) bool {
	return c.Cuts > 300*seeds && c.InFlight > 20*seeds && c.Before > 100*seeds && c.Torn > 10*seeds && c.Restarts > 5*seeds &&
		c.Failures > 3*seeds && c.Unconfirmed > seeds/2
}

type crashRun struct {
	t         *testing.T
	random    *rand.Rand
	counts    *crashCounts
	directory string
	files     *waltest.CrashFS
	disk      *Disk
	twin      *Memory // the acknowledged state
	next      *Memory // twin, plus the batch in flight
	commit    core.OpNumber
	// With journaled, churn writes another log's record to the journal, and closeChurn closes that log.
	journaled  bool
	churn      func()
	closeChurn func() error
}

func (r *crashRun) options(files wal.FileSystem) Options {
	segments := smallSegments()
	segments.Files, segments.Bytes, segments.JournalBytes = files, 3<<10, 6<<10
	return Options{segments: segments}
}

// open starts the replica in a directory whose files are all durable.
func (r *crashRun) open(directory string) {
	r.directory, r.files = directory, waltest.NewCrashFS(r.t, r.random)
	for name, data := range readFiles(r.t, directory) {
		r.files.Disk[name] = []byte(data)
	}
	r.reopen()
}

func (r *crashRun) reopen() {
	options := r.options(r.files)
	if r.files.Rewrites = r.journaled; r.journaled {
		options.Journal = &Journal{}
	}
	disk, err := openDisk(r.directory, options)
	require.NoError(r.t, err)
	r.disk = disk
	r.files.After = func() { r.cut() }
	got := loaded(r.t, disk)
	r.adopt(got)
	r.churn, r.closeChurn = func() {}, func() error { return nil }
	if r.journaled {
		r.churn, r.closeChurn = churn(r.t, options)
	}
}

func (r *crashRun) close() { require.NoError(r.t, errors.Join(r.disk.Close(), r.closeChurn())) }

// cut checks the state after a power loss at this point.
func (r *crashRun) cut() vr.Loaded {
	directory := fastDirectory(r.t)
	r.files.PowerCut(r.directory, directory)
	disk, err := openDisk(directory, r.options(wal.OS{}))
	require.NoError(r.t, err)
	got, err := disk.Load()
	require.NoError(r.t, err)
	if walOf(disk).Inspect().Tail == nil {
		r.counts.Torn++
	}
	require.NoError(r.t, disk.Close())
	require.NoError(r.t, os.RemoveAll(directory))
	r.counts.Cuts++
	r.check(got)
	return got
}

// check requires the acknowledged state, with or without the batch in flight.
func (r *crashRun) check(got vr.Loaded) {
	if same(r.twin, got) {
		r.counts.Before++
		return
	}
	require.NotNil(r.t, r.next, "no batch was in flight")
	require.True(r.t, same(r.next, got), "not the acknowledged state, with or without the batch in flight")
	r.counts.InFlight++
}

func same(twin *Memory, got vr.Loaded) bool {
	held := twin.getContents()
	return held.hardState == got.HardState && sameSuffix(held.entries, got.Entries)
}

// adopt makes the recovered state the acknowledged one.
func (r *crashRun) adopt(got vr.Loaded) {
	r.check(got)
	if !same(r.twin, got) {
		r.twin = r.next
	}
	r.next = nil
	r.commit = got.HardState.Commit
}

func (r *crashRun) run(steps int) {
	r.twin = NewMemory()
	directory := fastDirectory(r.t)
	require.NoError(r.t, CreateLog(directory, LogWAL))
	r.open(directory)
	for step := 1; step <= steps; step++ {
		batch := randomBatch(r.random, r.twin, step, &r.commit)
		batch.Sync = true
		if batch.TruncateBelow > 0 {
			meta := core.CheckpointMeta{Op: r.commit, Hash: hashAt(r.twin, r.commit)}
			writeCheckpoint(r.t, r.disk, meta, nil)
			writeCheckpoint(r.t, r.twin, meta, nil)
		}
		held := r.twin.getContents()
		r.next = &Memory{current: held, durable: held}
		require.NoError(r.t, r.next.Write(batch))
		if r.random.IntN(6) == 0 {
			r.files.FailIn, r.files.Err = 1+r.random.IntN(4), []error{syscall.EIO, syscall.ENOSPC}[r.random.IntN(2)]
		}
		err := r.disk.Write(batch)
		r.files.FailIn = 0
		if err == nil {
			r.twin, r.next = r.next, nil
			r.cut()
			r.churn()
		}
		switch {
		case err != nil:
			r.fail(err)
		case r.random.IntN(12) == 0:
			r.counts.Restarts++
			r.files.After = func() {}
			cut := fastDirectory(r.t)
			r.files.PowerCut(r.directory, cut)
			r.close()
			r.open(cut)
		case r.random.IntN(8) == 0:
			recordEndNow(r.t, r.disk)
		}
	}
	r.close()
}

// fail restarts the process after a failed call. The files keep their unsynced data.
func (r *crashRun) fail(err error) {
	require.True(r.t, errors.Is(err, syscall.EIO) || errors.Is(err, syscall.ENOSPC), "%v", err)
	require.ErrorIs(r.t, r.disk.Write(vr.Batch{Sync: true}), ErrFailed, "the failure is permanent")
	syncs := r.disk.Syncs()
	recordEndNow(r.t, r.disk)
	require.Equal(r.t, syncs, r.disk.Syncs(), "recording the end does not sync either")
	r.close()
	r.counts.Failures++
	r.cut()
	if len(r.files.Dirty) > 0 {
		r.counts.Unconfirmed++
	}
	r.reopen()
	r.cut()
}
