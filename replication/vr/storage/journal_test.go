package storage

import (
	"errors"
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/base/omit"
	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/replication/internal/wal"
	"github.com/viewline/viewline/replication/internal/wal/waltest"
	"github.com/viewline/viewline/replication/vr"
	"github.com/viewline/viewline/replication/vr/core"
)

// journaled is a log that uses a journal of 15 one-sector records, on files that model a power loss.
type journaled struct {
	*Disk
	t       *testing.T
	files   *waltest.CrashFS
	entries []core.Entry // those that were acknowledged
}

func journalOptions(journal *Journal, files wal.FileSystem) Options {
	segments := smallSegments()
	segments.Files, segments.Bytes, segments.JournalBytes = files, 1<<20, 8<<10
	return Options{Journal: journal, segments: segments}
}

// newJournaled returns a new log with one entry in its segment.
func newJournaled(t *testing.T, journal *Journal, omitted omit.Set) *journaled {
	directory := fastDirectory(t)
	require.NoError(t, CreateLog(directory, LogWAL))
	j := openJournaled(t, directory, journal, omitted)
	require.NoError(t, j.add(1))
	return j
}

func openJournaled(t *testing.T, directory string, journal *Journal, omitted omit.Set) *journaled {
	j := &journaled{t: t, files: waltest.NewCrashFS(t, rand.New(rand.NewPCG(1, 2)))}
	for name, data := range readFiles(t, directory) {
		j.files.Disk[name] = []byte(data)
	}
	var err error
	j.Disk, err = openDisk(directory, journalOptions(journal, j.files))
	require.NoError(t, err)
	t.Cleanup(func() { _ = j.Close() })
	omitted.Apply(walOf(j.Disk))
	j.entries = loaded(t, j).Entries
	omitted.Apply(walOf(j.Disk)) // now also to the journal
	return j
}

// add appends batches of one entry.
func (j *journaled) add(batches int) error {
	for range batches {
		end := j.log.extent()
		entries := chain(end.lastHash, end.last+1, end.last+1, 1, 10)
		if err := j.Write(vr.Batch{Entries: entries, Sync: true}); err != nil {
			return err
		}
		j.entries = append(j.entries, entries...)
	}
	return nil
}

// survives reports whether a power loss that drops all unsynced data leaves the acknowledged entries.
func (j *journaled) survives() bool {
	image := crashImage(j.t, j.directory)
	for name := range readFiles(j.t, image) {
		if data, tracked := j.files.Disk[name]; tracked && name != databaseName {
			require.NoError(j.t, os.WriteFile(filepath.Join(image, name), data, 0o600))
		}
	}
	got := loaded(j.t, notLoaded(j.t, image))
	return len(got.Damage) == 0 && assert.ObjectsAreEqual(j.entries, got.Entries)
}

func journalsIn(t *testing.T, directory string) (paths []string) {
	for name := range readFiles(t, directory) {
		if wal.IsJournalName(name) {
			paths = append(paths, filepath.Join(directory, name))
		}
	}
	return paths
}

// journalScenarios has a scenario for each rule. It reports whether the acknowledged entries survived, or were reported as lost.
func journalScenarios() map[omit.Rule]func(*testing.T, omit.Set) bool {
	return map[omit.Rule]func(*testing.T, omit.Set) bool{
		"wal.RuleJournalSynced": func(t *testing.T, omitted omit.Set) bool {
			j := newJournaled(t, &Journal{}, omitted)
			j.files.FailIn, j.files.Err = 2, syscall.EIO
			require.NoError(t, j.add(1), "the log falls back to its segment")
			return j.survives()
		},
		"wal.RuleJournalPinned": func(t *testing.T, omitted omit.Set) bool {
			journal := &Journal{}
			idle, busy := newJournaled(t, journal, omitted), newJournaled(t, journal, omitted)
			require.NoError(t, errors.Join(idle.add(2), busy.add(40)))
			return idle.survives() && busy.survives()
		},
		"wal.RuleJournalRetired": func(t *testing.T, omitted omit.Set) bool {
			journal := &Journal{}
			failed, busy := newJournaled(t, journal, omitted), newJournaled(t, journal, omitted)
			require.NoError(t, failed.add(2))
			_ = failed.fail(syscall.EIO)
			require.NoError(t, errors.Join(failed.Close(), busy.add(40)))
			return failed.survives() && busy.survives()
		},
		"wal.RuleSegmentBeforeList": func(t *testing.T, omitted omit.Set) bool {
			j := newJournaled(t, &Journal{}, omitted)
			require.NoError(t, j.add(2))
			recordEndNow(t, j.Disk)
			return j.survives()
		},
		"wal.RuleReplayDurable": func(t *testing.T, omitted omit.Set) bool {
			j := newJournaled(t, &Journal{}, "")
			require.NoError(t, j.add(3))
			return openJournaled(t, crashImage(t, j.directory), &Journal{}, omitted).survives()
		},
		"wal.RuleJournalRecorded": func(t *testing.T, omitted omit.Set) bool {
			journal := &Journal{}
			failed, other := newJournaled(t, journal, omitted), newJournaled(t, journal, omitted)
			failed.files.FailIn, failed.files.Err = 2, syscall.EIO
			require.NoError(t, failed.add(1))
			for _, j := range []*journaled{failed, other} {
				recordEndNow(t, j.Disk)
				require.NoError(t, j.add(2))
				require.NotZero(t, walOf(j.Disk).Inspect().PendingBytes, "the log has a journal again")
			}
			require.Equal(t, 1, (*wal.Journal)(journal).OpenFiles())
			return failed.survives() && other.survives()
		},
		"wal.RuleRewriteUnconfirmed": func(t *testing.T, omitted omit.Set) bool {
			j := newJournaled(t, nil, "")
			j.files.FailIn, j.files.Err = 2, syscall.EIO
			require.ErrorIs(t, j.add(1), syscall.EIO)
			require.NoError(t, j.Close())
			var err error
			j.Disk, err = openDisk(j.directory, journalOptions(nil, j.files))
			require.NoError(t, err)
			omitted.Apply(walOf(j.Disk))
			j.entries = loaded(t, j).Entries
			require.Len(t, j.entries, 2, "the page cache still has the entry")
			return j.survives()
		},
		"wal.RuleJournalRequired": func(t *testing.T, omitted omit.Set) bool {
			j := newJournaled(t, &Journal{}, "")
			require.NoError(t, j.add(2))
			image := crashImage(t, j.directory)
			require.NoError(t, os.Remove(journalsIn(t, image)[0]))
			disk := notLoaded(t, image)
			omitted.Apply(walOf(disk))
			return len(loaded(t, disk).Damage) > 0
		},
	}
}

func TestJournalLosesNothing(t *testing.T) {
	for rule, scenario := range journalScenarios() {
		require.True(t, scenario(t, ""), "rule %s", rule)
	}
}

func TestRulesOfTheJournal(t *testing.T) {
	testutil.SkipUnlessMutants(t)
	for rule, scenario := range journalScenarios() {
		require.False(t, scenario(t, omit.Of(rule)), "rule %s", rule)
	}
}

// Batches that arrive during one fsync share the next.
func TestJournalSharesFsyncs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		journal, logs := &Journal{}, make([]*journaled, 6)
		for i := range logs {
			logs[i] = newJournaled(t, journal, "")
		}
		syncs := func() (sum uint64) {
			for _, log := range logs {
				sum += log.Syncs()
			}
			return sum
		}
		before, resume := syncs(), make(chan struct{})
		logs[0].files.After = func() { <-resume }
		var writers sync.WaitGroup
		for _, log := range logs {
			writers.Go(func() { assert.NoError(t, log.add(1)) })
			synctest.Wait()
		}
		close(resume)
		writers.Wait()
		require.Equal(t, before+2, syncs())
		for _, log := range logs {
			require.True(t, log.survives())
		}
	})
}

// Logs are written, closed and reopened concurrently, while their timers run and the ring wraps.
func TestJournalUnderConcurrentUse(t *testing.T) {
	options := journalOptions(&Journal{}, nil)
	options.segments.Delay = time.Millisecond
	t.Run("logs", func(t *testing.T) {
		for range 4 {
			t.Run("", func(t *testing.T) {
				t.Parallel()
				j := &journaled{t: t, files: &waltest.CrashFS{}}
				directory := fastDirectory(t)
				require.NoError(t, CreateLog(directory, LogWAL))
				for range 5 {
					var err error
					j.Disk, err = openDisk(directory, options)
					require.NoError(t, err)
					require.Len(t, loaded(t, j).Entries, len(j.entries))
					require.NoError(t, errors.Join(j.add(30), j.Close()))
				}
				require.True(t, j.survives())
			})
		}
	})
	require.Zero(t, (*wal.Journal)(options.Journal).OpenFiles(), "the last log closes the file")
}

// An idle log copies its records to its segment, and then no longer blocks the ring.
func TestIdleLogReleasesTheJournal(t *testing.T) {
	journal := &Journal{}
	idle, busy := newJournaled(t, journal, ""), newJournaled(t, journal, "")
	require.NoError(t, errors.Join(idle.add(1), busy.add(20)))
	require.Empty(t, walOf(busy.Disk).Inspect().PendingBytes, "the ring is full")
	recordEndNow(t, idle.Disk)
	require.NoError(t, busy.add(1))
	require.NotEmpty(t, walOf(busy.Disk).Inspect().PendingBytes)
	require.True(t, idle.survives() && busy.survives())
}

func TestOnlyARunningLogDependsOnTheJournal(t *testing.T) {
	version := func(directory string) uint32 {
		disk, err := openDisk(directory, Options{})
		require.NoError(t, err)
		defer disk.Close()
		if walOf(disk).Inspect().Journal != 0 {
			return journaledLogVersion
		}
		return segmentLogVersion // the schema check has compared the records with the stored version
	}
	j := newJournaled(t, &Journal{}, "")
	require.NoError(t, j.add(2))
	image := crashImage(t, j.directory)
	require.EqualValues(t, journaledLogVersion, version(image))
	examined, err := Examine(image)
	require.NoError(t, err)
	require.EqualValues(t, 3, examined.Remains.Op)

	require.NoError(t, errors.Join(j.Close(), opened(t, image).Close()))
	for _, directory := range []string{j.directory, image} {
		require.EqualValues(t, segmentLogVersion, version(directory))
		require.Empty(t, journalsIn(t, directory))
		require.Equal(t, j.entries, loaded(t, notLoaded(t, directory)).Entries)
	}
}

func TestDamagedJournal(t *testing.T) {
	flip := func(at int) func([]byte) []byte { return func(data []byte) []byte { return flipped(data, at) } }
	for name, c := range map[string]struct {
		change  func([]byte) []byte
		entries int
		damaged bool
	}{
		"header":                   {flip(13), 1, true},
		"truncated":                {func(data []byte) []byte { return data[:2*wal.SectorBytes] }, 1, true},
		"record before another":    {flip(2*wal.SectorBytes + 40), 2, true},
		"last record, as if torn":  {flip(3*wal.SectorBytes + 40), 3, false},
		"sector that has no batch": {flip(9 * wal.SectorBytes), 4, false},
	} {
		t.Run(name, func(t *testing.T) {
			j := newJournaled(t, &Journal{}, "")
			require.NoError(t, j.add(3))
			image := crashImage(t, j.directory)
			changeFile(t, journalsIn(t, image)[0], c.change)
			for range 2 { // damage remains until the log is replaced
				disk := notLoaded(t, image)
				got := loaded(t, disk)
				require.Equal(t, j.entries[:c.entries], got.Entries)
				require.Equal(t, c.damaged, len(got.Damage) > 0)
				require.NoError(t, errors.Join(disk.Write(vr.Batch{HardState: &core.HardState{View: 2}, Sync: true}), disk.Close()))
			}
			repaired := openJournaled(t, image, &Journal{}, "")
			require.NoError(t, repaired.Write(vr.Batch{Replace: &core.CheckpointMeta{}, Entries: j.entries, Sync: true}))
			repaired.entries = slices.Clone(j.entries)
			require.NoError(t, repaired.add(2))
			require.Len(t, journalsIn(t, image), 1)
			require.True(t, repaired.survives())
		})
	}
}

func TestFailedJournalIsReportedOnce(t *testing.T) {
	var output strings.Builder
	j := newJournaled(t, &Journal{Logger: slog.New(slog.NewTextHandler(&output, nil))}, "")
	j.files.FailIn, j.files.Err = 2, syscall.EIO
	require.NoError(t, j.add(3))
	require.Equal(t, 1, strings.Count(output.String(), "the journal is unavailable"))
	require.Contains(t, output.String(), syscall.EIO.Error())
}

// A log that cannot link the open file gets another.
func TestJournalThatCannotBeLinked(t *testing.T) {
	journal := &Journal{}
	first := newJournaled(t, journal, "")
	path := journalsIn(t, first.directory)[0]
	require.NoError(t, os.Rename(journalsIn(t, crashImage(t, first.directory))[0], path))
	second := newJournaled(t, journal, "")
	require.NoError(t, second.add(2))
	require.Len(t, journalsIn(t, second.directory), 1)
	require.Equal(t, 2, (*wal.Journal)(journal).OpenFiles())
	require.True(t, second.survives())
}

// sharedJournals creates journals in the file system of another log, which may come to depend on them.
type sharedJournals struct {
	wal.OS
	files wal.FileSystem
}

func (s sharedJournals) Create(path string) (wal.File, error) {
	if wal.IsJournalName(filepath.Base(path)) {
		return s.files.Create(path)
	}
	return s.OS.Create(path)
}

// churn returns a function that overwrites as much of a journal as another log may.
func churn(t *testing.T, options Options) (write func(), closeLog func() error) {
	directory := fastDirectory(t)
	require.NoError(t, CreateLog(directory, LogWAL))
	disk, err := openDisk(directory, journalOptions(options.Journal, sharedJournals{files: options.segments.Files}))
	require.NoError(t, err)
	loaded(t, disk)
	write = func() {
		end := disk.log.extent()
		require.NoError(t, disk.Write(vr.Batch{Entries: chain(end.lastHash, end.last+1, end.last+1, 1, 900), Sync: true}))
		recordEndNow(t, disk)
	}
	write() // creates the segment
	return write, disk.Close
}
