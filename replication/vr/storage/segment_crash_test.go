package storage

import (
	"errors"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/replication/vr"
	"github.com/viewline/viewline/replication/vr/core"
)

// crashFS wraps real files, and models what a power loss would leave of them. An unsynced sector has its old bytes, its
// new bytes or garbage. A file's length is anywhere between the old and the new one. An unsynced creation or removal
// may or may not have happened. After a failed Sync, the data never becomes durable, but stays readable until the power
// loss.
type crashFS struct {
	t       *testing.T
	random  *rand.Rand
	disk    map[string][]byte // durable contents, by name
	created map[string]bool   // files created since the last directory sync
	removed map[string][]byte // files removed since then, with their contents
	dirty   map[string]bool
	lost    map[string]bool // files whose Sync has failed
	failIn  int             // the failIn-th call from now fails; 0: none
	err     error           // the error of that call
	after   func()          // is called after each call
	calls   int
	// rewrites allows a file whose Sync has failed to be reopened for one write. Only that write becomes durable.
	rewrites bool
}

func newCrashFS(t *testing.T, random *rand.Rand) *crashFS {
	return &crashFS{
		t: t, random: random, disk: map[string][]byte{}, created: map[string]bool{}, removed: map[string][]byte{}, dirty: map[string]bool{}, lost: map[string]bool{}, after: func() {},
	}
}

// call counts a call, and returns its injected error, if any.
func (f *crashFS) call() error {
	f.calls++
	if f.failIn--; f.failIn == 0 {
		return f.err
	}
	return nil
}

func (f *crashFS) create(path string) (file, error) {
	if err := f.call(); err != nil {
		return nil, err
	}
	name := filepath.Base(path)
	f.created[name], f.disk[name] = true, nil
	delete(f.lost, name) // another file
	defer f.after()
	return f.wrap(osFileSystem{}.create(path))
}

func (f *crashFS) open(path string) (file, error) {
	if err := f.call(); err != nil {
		return nil, err
	}
	return f.wrap(osFileSystem{}.open(path))
}

func (f *crashFS) wrap(real file, err error) (file, error) {
	if err != nil {
		return nil, err
	}
	return &crashFile{file: real, all: f, name: filepath.Base(real.(dataFile).Name()), written: map[int64][]byte{}}, nil
}

func (f *crashFS) link(open file, source, path string) error {
	if err := f.call(); err != nil {
		return err
	}
	defer f.after()
	f.created[filepath.Base(path)] = true
	return osFileSystem{}.link(open, source, path)
}

func (f *crashFS) remove(path string) error {
	if err := f.call(); err != nil {
		return err
	}
	defer f.after()
	name := filepath.Base(path)
	f.removed[name] = f.disk[name]
	delete(f.disk, name)
	delete(f.created, name)
	return osFileSystem{}.remove(path)
}

func (f *crashFS) truncate(path string, size int64) error {
	if err := f.call(); err != nil {
		return err
	}
	defer f.after()
	f.dirty[filepath.Base(path)] = true
	return osFileSystem{}.truncate(path, size)
}

func (f *crashFS) syncDirectory(path string) error {
	if err := f.call(); err != nil {
		return err
	}
	defer f.after()
	f.created, f.removed = map[string]bool{}, map[string][]byte{}
	return osFileSystem{}.syncDirectory(path)
}

type crashFile struct {
	file
	all  *crashFS
	name string
	// written has the writes through this handle, by position, unless one of its calls of Sync has failed.
	written map[int64][]byte
}

func (f *crashFile) WriteAt(data []byte, at int64) (int, error) {
	if err := f.all.call(); err != nil {
		n := f.all.random.IntN(len(data))
		_, _ = f.file.WriteAt(data[:n], at)
		f.all.dirty[f.name] = true
		return n, err
	}
	defer f.all.after()
	f.all.dirty[f.name] = true
	if f.written != nil {
		f.written[at] = slices.Clone(data)
	}
	return f.file.WriteAt(data, at)
}

func (f *crashFile) Sync() error {
	if err := f.all.call(); err != nil {
		f.all.lost[f.name], f.written = true, nil
		return err
	}
	defer f.all.after()
	if f.all.lost[f.name] && f.all.rewrites && len(f.written) == 1 {
		for at, data := range f.written {
			durable := slices.Clone(f.all.disk[f.name])
			durable = append(durable, make([]byte, max(int(at)+len(data)-len(durable), 0))...)
			copy(durable[at:], data)
			f.all.disk[f.name] = durable
		}
		return nil
	}
	require.False(f.all.t, f.all.lost[f.name], "data never becomes durable after a failed sync")
	if f.all.dirty[f.name] {
		data, err := os.ReadFile(f.file.(dataFile).Name())
		require.NoError(f.all.t, err)
		f.all.disk[f.name] = data
		delete(f.all.dirty, f.name)
	}
	return nil
}

// powerCut returns a copy of the directory as a power loss would leave it now.
func (f *crashFS) powerCut(directory string) string {
	cut := fastDirectory(f.t)
	written := readFiles(f.t, directory)
	for _, name := range slices.Sorted(maps.Keys(written)) {
		data := written[name]
		if _, is := segmentID(name); is || isJournalName(name) {
			if f.created[name] && f.random.IntN(3) == 0 {
				continue
			}
			data = string(f.torn(f.disk[name], []byte(data)))
		}
		require.NoError(f.t, os.WriteFile(filepath.Join(cut, name), []byte(data), 0o600))
	}
	for _, name := range slices.Sorted(maps.Keys(f.removed)) {
		if f.random.IntN(2) == 0 {
			require.NoError(f.t, os.WriteFile(filepath.Join(cut, name), f.removed[name], 0o600))
		}
	}
	return cut
}

// torn returns a random intermediate state of a file between old and new.
func (f *crashFS) torn(old, new []byte) []byte {
	if slices.Equal(old, new) {
		return new
	}
	length := len(old) + f.random.IntN(max(len(new)-len(old), 0)+1)
	if len(new) < len(old) {
		length = []int{len(old), len(new)}[f.random.IntN(2)]
	}
	left, pattern := make([]byte, length), f.random.IntN(4)
	copy(left, old)
	for at := 0; at < length; at += sectorBytes {
		end := min(at+sectorBytes, length)
		is, was := new[min(at, len(new)):min(end, len(new))], old[min(at, len(old)):min(end, len(old))]
		if slices.Equal(is, was) {
			continue
		}
		switch pick := f.random.IntN(3); {
		case pattern == 0 || pattern == 1 && pick < 2:
			copy(left[at:end], is)
		case pattern == 2 && pick == 0:
			for i := at; i < end; i++ {
				left[i] = byte(f.random.Uint32())
			}
		}
	}
	return left
}

// TestEveryCrashOfTheWAL simulates a power loss after every file operation, during random batches with view changes and
// truncations, in segments of a few batches. Load must return all acknowledged data, and all or none of the batch in
// flight. Sometimes the run continues from the recovered state. Sometimes a call fails: the run then restarts without a
// power loss, and what that Load returns must survive the next one.
func TestEveryCrashOfTheWAL(t *testing.T) { testEveryCrash(t, false) }

// TestEveryCrashOfTheJournal does the same with a journal, which another log keeps overwriting.
func TestEveryCrashOfTheJournal(t *testing.T) { testEveryCrash(t, true) }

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
	files     *crashFS
	disk      *Disk
	twin      *Memory // the acknowledged state
	next      *Memory // twin, plus the batch in flight
	commit    core.OpNumber
	// With journaled, churn writes another log's record to the journal, and closeChurn closes that log.
	journaled  bool
	churn      func()
	closeChurn func() error
}

func (r *crashRun) options(files fileSystem) Options {
	segments := smallSegments()
	segments.files, segments.bytes, segments.journalBytes = files, 3<<10, 6<<10
	return Options{segments: segments}
}

// open starts the replica in a directory whose files are all durable.
func (r *crashRun) open(directory string) {
	r.directory, r.files = directory, newCrashFS(r.t, r.random)
	for name, data := range readFiles(r.t, directory) {
		r.files.disk[name] = []byte(data)
	}
	r.reopen()
}

func (r *crashRun) reopen() {
	options := r.options(r.files)
	if r.files.rewrites = r.journaled; r.journaled {
		options.Journal = &Journal{}
	}
	disk, err := openDisk(r.directory, options)
	require.NoError(r.t, err)
	r.disk = disk
	r.files.after = func() { r.cut() }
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
	directory := r.files.powerCut(r.directory)
	disk, err := openDisk(directory, r.options(osFileSystem{}))
	require.NoError(r.t, err)
	got, err := disk.Load()
	require.NoError(r.t, err)
	if disk.log.(*segmentLog).tail == nil {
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
			r.files.failIn, r.files.err = 1+r.random.IntN(4), []error{syscall.EIO, syscall.ENOSPC}[r.random.IntN(2)]
		}
		err := r.disk.Write(batch)
		r.files.failIn = 0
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
			r.files.after = func() {}
			cut := r.files.powerCut(r.directory)
			r.close()
			r.open(cut)
		case r.random.IntN(8) == 0:
			r.disk.log.(*segmentLog).mu.Lock()
			require.NoError(r.t, r.disk.log.(*segmentLog).recordEnd())
			r.disk.log.(*segmentLog).mu.Unlock()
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
	if len(r.files.dirty) > 0 {
		r.counts.Unconfirmed++
	}
	r.reopen()
	r.cut()
}
