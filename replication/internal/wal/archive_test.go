package wal

import (
	"errors"
	"os"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/base/omit"
	"github.com/viewline/viewline/internal/testing/testutil"
)

const testSegmentBytes = 2 * SectorBytes

// archivingLog is a log with one entry in each segment, and its Owner and ArchiveLimits.
type archivingLog struct {
	*Log
	t                     *testing.T
	directory             string
	stored                Metadata
	segments, free, total atomic.Int64
}

func (l *archivingLog) Record(m Metadata) error             { l.stored = m; return nil }
func (*archivingLog) RecordGeneration()                     {}
func (*archivingLog) Follows(e Entry, previous uint64) bool { return e.Hash == previous+1 }
func (*archivingLog) Admit(uint64) error                    { return nil }
func (*archivingLog) Err() error                            { return nil }
func (l *archivingLog) Fail(err error)                      { l.t.Error(err) }
func (l *archivingLog) CheckpointBytes() int64              { return 4 * testSegmentBytes * l.segments.Load() }

func (l *archivingLog) DiskSpace() (_, _ uint64, known bool) {
	return uint64(l.free.Load()), uint64(l.total.Load()), true
}

// newArchivingLog returns a log with the entries 1 to 5 in its archive, and 6 in a segment.
func newArchivingLog(t *testing.T) *archivingLog {
	l := &archivingLog{t: t, directory: t.TempDir(), stored: Metadata{List: EmptyList()}}
	l.segments.Store(5)
	l.free.Store(1e6)
	l.total.Store(1e6)
	l.open()
	t.Cleanup(func() { require.NoError(t, l.Close(true)) })
	for op := uint64(1); op <= 6; op++ {
		l.change(Change{Entries: []Entry{{Op: op, Hash: op}}, TruncateBelow: op})
	}
	return l
}

func (l *archivingLog) open() {
	var err error
	tuning := Tuning{Bytes: testSegmentBytes, Grow: SectorBytes}
	options := Options{Directory: l.directory, Syncs: new(atomic.Uint64), Archive: l, Tuning: tuning}
	l.Log, err = Open(l, l.stored, options)
	require.NoError(l.t, err)
	loaded, err := l.Load(func(entries []Entry) { require.EqualValues(l.t, 6, entries[0].Op, "the archive is loaded") })
	require.NoError(l.t, err)
	require.Nil(l.t, loaded.Damage)
	l.change(Change{AfterLoad: true, NeedsRecord: true})
}

func (l *archivingLog) reopen() {
	require.NoError(l.t, l.Close(false))
	l.open()
}

func (l *archivingLog) change(c Change) { require.NoError(l.t, l.Write(&c, l.Record)) }

func (l *archivingLog) has(op uint64) bool {
	entries, _ := l.ReadArchived(op)
	return len(entries) == 1 && entries[0].Op == op
}

func (l *archivingLog) pathOf(op int) string { return listArchive(l.directory)[op-1].path }

// installCheckpoint continues the log from a checkpoint that contradicts it.
func (l *archivingLog) installCheckpoint() {
	l.change(Change{Entries: []Entry{{Op: 7, Hash: 101}}, TruncateBelow: 7, Checkpoint: Position{Op: 6, Hash: 100}})
}

func TestArchive(t *testing.T) {
	for _, test := range []struct {
		name  string
		event func(l *archivingLog)
		kept  int
	}{
		{"restart", (*archivingLog).reopen, 5},
		{"smaller checkpoint", func(l *archivingLog) { l.segments.Store(2) }, 2},
		{"held", func(l *archivingLog) { l.segments.Store(1); l.HoldArchive(2) }, 4},
		{"being read", func(l *archivingLog) { l.segments.Store(1); l.has(3) }, 3},
		{"read long ago", func(l *archivingLog) { l.segments.Store(1); l.has(3); time.Sleep(readerTimeout) }, 1},
		{"disk nearly full", func(l *archivingLog) { l.HoldArchive(1); l.free.Store(149_000) }, 0},
		{"small disk that refuses growth", func(l *archivingLog) { l.free.Store(240_000) }, 0},
		{"large disk with a twentieth free", func(l *archivingLog) { l.free.Store(1e11); l.total.Store(2e12) }, 5},
		{"abandoned branch", (*archivingLog).installCheckpoint, 0},
		{"missing file", func(l *archivingLog) { require.NoError(l.t, os.Remove(l.pathOf(3))); l.reopen() }, 2},
		{"damaged file", func(l *archivingLog) {
			require.NoError(l.t, os.Truncate(l.pathOf(2), SectorBytes+10))
			l.reopen()
			require.False(l.t, l.has(2))
		}, 3},
		{"unreadable file", func(l *archivingLog) {
			path := l.pathOf(2)
			require.NoError(l.t, errors.Join(os.Rename(path, path+".aside"), os.Mkdir(path, 0o700)))
			require.False(l.t, l.has(2))
			require.NoError(l.t, errors.Join(os.Remove(path), os.Rename(path+".aside", path)))
		}, 5},
		{"wrong file", func(l *archivingLog) {
			require.NoError(l.t, os.Rename(l.pathOf(1), l.pathOf(2)))
			require.False(l.t, l.has(2))
		}, 3},
	} {
		t.Run(test.name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				l := newArchivingLog(t)
				test.event(l)
				time.Sleep(10 * trimInterval)
				synctest.Wait()
				require.Len(t, listArchive(l.directory), test.kept)
				for op := 1; op <= 5; op++ {
					require.Equal(t, op > 5-test.kept, l.has(uint64(op)), "entry %d", op)
				}
			})
		})
	}
}

func TestArchiveWithoutItsLink(t *testing.T) {
	testutil.SkipUnlessMutants(t)
	l := newArchivingLog(t)
	omit.Of("wal.RuleArchiveLinked").Apply(l.Log)
	l.installCheckpoint()
	require.True(t, l.has(6), "the abandoned branch is served")
}

func TestAlwaysArchiveKeepsHeldEntriesOfASmallCheckpoint(t *testing.T) {
	for _, always := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			l := newArchivingLog(t)
			l.segments.Store(0)
			l.options.AlwaysArchive = always
			l.HoldArchive(6)
			l.change(Change{Entries: []Entry{{Op: 7, Hash: 7}}, TruncateBelow: 7})
			time.Sleep(10 * trimInterval)
			synctest.Wait()
			require.False(t, l.has(5))
			require.Equal(t, always, l.has(6))
		})
	}
}
