package storage

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/replication/internal/codec"
	"github.com/viewline/viewline/replication/internal/wal"
	"github.com/viewline/viewline/replication/vr"
	"github.com/viewline/viewline/replication/vr/core"
)

// halfRecordedLog creates one large segment with ten batches, of which replica.db records the first five.
func halfRecordedLog(t *testing.T) (directory, path string, entries []core.Entry, starts []int) {
	t.Helper()
	directory, entries = created(t, LogWAL), chain(0, 1, 10, 1, 600)
	options := smallSegments()
	options.Bytes = 1 << 20
	disk, err := openDisk(directory, Options{segments: options})
	require.NoError(t, err)
	loaded(t, disk)
	for i := range entries {
		starts = append(starts, max(wal.SectorBytes, int(walOf(disk).Inspect().End)))
		require.NoError(t, disk.Write(vr.Batch{Entries: entries[i : i+1], HardState: &core.HardState{Commit: core.OpNumber(i)}, Sync: true}))
		if i == 4 {
			recordEndNow(t, disk)
		}
	}
	image := crashImage(t, directory)
	require.NoError(t, disk.Close())
	return image, wal.SegmentPath(image, 1), entries, starts
}

// damageOf returns the damage that Load finds, whether or not it is repairable.
func damageOf(t *testing.T, directory string) *DamageError {
	t.Helper()
	disk, err := openDisk(directory, Options{segments: smallSegments()})
	require.NoError(t, err)
	got, err := disk.Load()
	if err == nil {
		require.Len(t, got.Damage, 1)
		err = got.Damage[0].Err
	}
	require.NoError(t, disk.Close())
	var damage *DamageError
	require.ErrorAs(t, err, &damage)
	return damage
}

func changeFile(t *testing.T, path string, change func(data []byte) []byte) {
	t.Helper()
	data, err := os.ReadFile(path)
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(path, change(data), 0o600))
}

// The test flips a byte in each batch in turn. In all but the last batch this is damage, as the later batches prove.
// The last batch is not yet recorded in replica.db, and is treated as a torn write. docs/internals/FORMATS.md documents
// this window.
func TestTornOrDamaged(t *testing.T) {
	directory, _, entries, starts := halfRecordedLog(t)
	s := sweep{t: t, directory: fastDirectory(t), files: readFiles(t, directory)}
	path := wal.SegmentPath(s.directory, 1)
	for i := range 10 {
		for _, at := range []int{0, 9, 17, 24, 29, 33, 40, 700} { // in the header, in the entry, in its last sector
			s.restore()
			changeFile(t, path, func(data []byte) []byte {
				data[starts[i]+at] ^= 4
				return data
			})
			disk, err := openDisk(s.directory, Options{segments: smallSegments()})
			require.NoError(t, err)
			got := loaded(t, disk)
			require.Equal(t, entries[:i], append([]core.Entry{}, got.Entries...), "batch %d, byte %d", i, at)
			require.NoError(t, disk.Close())
			if i == 9 {
				require.Empty(t, got.Damage)
				continue
			}
			damage := damageOf(t, s.directory)
			require.Equal(t, path, damage.File)
			require.EqualValues(t, 10, damage.Last, "the last batch is there and says so")
			require.Equal(t, core.OpNumber(i+1), damage.Op)
		}
	}
}

// Only a prefix of the last batch reaches the file, which either has its preallocated length or ends there. All earlier
// batches are loaded, and the log is writable. The last batch is loaded once its last nonzero byte is present.
func TestABatchTornAtEveryByte(t *testing.T) {
	testutil.SkipUnlessFullOrRace(t)
	directory, path, entries, starts := halfRecordedLog(t)
	files, start := readFiles(t, directory), starts[9]
	whole := files[filepath.Base(path)]
	end := len(strings.TrimRight(whole, "\x00"))
	require.Greater(t, end-start, 600)
	stride := 7
	if *sweepAll {
		stride = 1
	}
	s := sweep{t: t, directory: fastDirectory(t), files: files}
	for at := start; at <= end; at++ {
		if at >= start+wal.BatchHeaderBytes+entryHeaderBytes && at < end-1 && at%stride != 0 {
			continue
		}
		for _, behind := range []int{len(whole) - at, 0, 1} {
			s.restore()
			require.NoError(t, os.WriteFile(wal.SegmentPath(s.directory, 1), append([]byte(whole[:at]), make([]byte, behind)...), 0o600))
			disk, err := openDisk(s.directory, Options{segments: smallSegments()})
			require.NoError(t, err)
			want := 9
			if at == end && behind > 1 {
				want = 10
			}
			got := loaded(t, disk)
			require.Empty(t, got.Damage)
			require.Equal(t, entries[:want], got.Entries, "%d bytes, %d behind them", at-start, behind)
			require.NoError(t, disk.Write(vr.Batch{Entries: chain(entries[want-1].Hash, core.OpNumber(want+1), 20, 3, 10), Sync: true}))
			require.NoError(t, disk.Close())
		}
	}
}

// A list with a valid checksum and a false length is damage.
func TestForgedSegmentEnd(t *testing.T) {
	directory, _, _, _ := halfRecordedLog(t)
	for _, end := range []uint64{0, 511, 1 << 40, 1 << 62, 1 << 63, math.MaxUint64 &^ 511} {
		for _, open := range []uint32{1, 0} {
			list := littleEndian(t, []uint64{0, 0, 2}, open, []uint64{1, end, 5, 0})
			rewrite(t, directory, bucketState, keySegments, codec.AppendSum(list))
			disk, err := openDisk(directory, Options{})
			if err == nil {
				var found vr.Loaded
				found, err = disk.Load()
				if err == nil {
					require.NotEmpty(t, found.Damage)
					err = found.Damage[0].Err
				}
				require.NoError(t, disk.Close())
			}
			require.ErrorIs(t, err, ErrDamaged, "an end at %d, open: %v", end, open)
		}
	}
}

// A payload may imitate a batch, even on a sector boundary. Within a torn batch it is ignored, because it lacks the
// segment's salt.
func TestPayloadCannotImitateABatch(t *testing.T) {
	directory, path, entries, starts := halfRecordedLog(t)
	changeFile(t, path, func(data []byte) []byte {
		copy(data[starts[9]+wal.SectorBytes:], forgedBatch(t, 0, 11, nil))
		return data
	})
	got := loaded(t, notLoaded(t, directory))
	require.Empty(t, got.Damage)
	require.Equal(t, entries[:9], got.Entries)
}

// Once the end is recorded, a flipped bit in the last batch and a truncated segment are both damage.
func TestRecordedEndExposesDamage(t *testing.T) {
	for _, i := range []int{4, 9} {
		for name, spoil := range map[string]func(data []byte, start int) []byte{
			"flip":  func(data []byte, start int) []byte { data[start+50] ^= 1; return data },
			"cut":   func(data []byte, start int) []byte { return data[:start] },
			"zeros": func(data []byte, start int) []byte { clear(data[start:]); return data },
		} {
			directory, path, _, starts := halfRecordedLog(t)
			if i == 9 {
				disk := opened(t, directory)
				require.NoError(t, disk.Close(), "Load copies the last batch to segment 2")
				path, starts = wal.SegmentPath(directory, 2), append(starts[:9], wal.SectorBytes)
			}
			changeFile(t, path, func(data []byte) []byte { return spoil(data, starts[i]) })
			damage := damageOf(t, directory)
			require.Equal(t, path, damage.File, "%s %d", name, i)
			require.Equal(t, core.OpNumber(i+1), damage.Op)
		}
	}
}

// The remains of a torn batch lie beyond a recorded end, and never become part of the log.
func TestTornTailIsIgnored(t *testing.T) {
	directory, path, entries, starts := halfRecordedLog(t)
	whole, err := os.ReadFile(path)
	require.NoError(t, err)
	changeFile(t, path, func(data []byte) []byte {
		data[starts[9]+600] ^= 1
		return data
	})
	disk := opened(t, directory)
	other := chain(entries[8].Hash, 10, 12, 2, 30)
	writeInParts(t, disk, other)
	status, err := os.Stat(path)
	require.NoError(t, err)
	require.EqualValues(t, starts[8], status.Size(), "the last complete batch moves to a new segment, and the torn tail is truncated")
	want := append(entries[:9:9], other...)
	require.Equal(t, want, loadAfterCrash(t, directory, DurabilitySync).Entries)
	require.NoError(t, disk.Close())
	// A disk may make the old batch reappear. It is not read.
	changeFile(t, path, func(data []byte) []byte { return append(data, whole[len(data):]...) })
	require.Equal(t, want, loadAfterCrash(t, directory, DurabilitySync).Entries)

	// A batch torn directly after the recorded end is not overwritten either.
	directory, path, entries, starts = halfRecordedLog(t)
	changeFile(t, path, func(data []byte) []byte { return append(data[:starts[5]+600], make([]byte, 5000)...) })
	disk = opened(t, directory)
	status, err = os.Stat(path)
	require.NoError(t, err)
	require.EqualValues(t, starts[5], status.Size())
	require.NoError(t, disk.Write(vr.Batch{Entries: entries[5:6], Sync: true}))
	require.Equal(t, entries[:6], loadAfterCrash(t, directory, DurabilitySync).Entries)
}

// The test covers a missing segment, a substituted one, and one that is newer than replica.db.
func TestMissingAndForeignSegments(t *testing.T) {
	directory := created(t, LogWAL)
	disk := opened(t, directory)
	old, err := os.ReadFile(filepath.Join(directory, databaseName))
	require.NoError(t, err)
	entries := chain(0, 1, 90, 1, 600)
	writeInParts(t, disk, entries)
	require.NoError(t, disk.Close())
	names, err := wal.SegmentNames(directory)
	require.NoError(t, err)
	require.Greater(t, len(names), 5)
	refused := func(directory, name string) {
		t.Helper()
		require.Equal(t, filepath.Join(directory, name), damageOf(t, directory).File)
	}
	for i, name := range names {
		gone := crashImage(t, directory)
		require.NoError(t, os.Remove(filepath.Join(gone, name)))
		refused(gone, name)
		if i == len(names)-1 {
			continue
		}
		swapped := crashImage(t, directory)
		require.NoError(t, os.Rename(filepath.Join(swapped, names[i+1]), filepath.Join(swapped, name)))
		refused(swapped, name)
	}
	require.NoError(t, os.WriteFile(filepath.Join(directory, databaseName), old, 0o600))
	removeGenerations(t, directory)
	_, err = notLoaded(t, directory).Load()
	require.ErrorIs(t, err, ErrDamaged)
	require.ErrorContains(t, err, "is newer than replica.db")
}

// The substituted segment is well formed, with the right header and sizes, but has entries of another view. None of
// them is loaded, whether or not it extends beyond the recorded end.
func TestSubstitutedLastSegmentIsDamage(t *testing.T) {
	directory, path, entries, starts := halfRecordedLog(t)
	other := chain(0, 1, 10, 2, 600)
	for _, count := range []int{5, 10} {
		changed := crashImage(t, directory)
		changeFile(t, wal.SegmentPath(changed, 1), func(data []byte) []byte {
			salt := binary.LittleEndian.Uint64(data[20:])
			data = data[:wal.SectorBytes]
			for i := range other[:count] {
				require.Len(t, data, starts[i], "of the same sizes")
				data = append(data, forgedBatch(t, salt, other[i].Op, other[i:i+1])...)
			}
			return data
		})
		require.Equal(t, core.OpNumber(1), damageOf(t, changed).Op)
		require.Empty(t, loaded(t, notLoaded(t, changed)).Entries)
	}
	require.Equal(t, entries, loaded(t, notLoaded(t, filepath.Dir(path))).Entries)
}

// The end is recorded soon after the last batch, and periodically under continuous load.
func TestLogEndIsRecordedInTime(t *testing.T) {
	directory := created(t, LogWAL)
	synctest.Test(t, func(t *testing.T) {
		disk, err := openDisk(directory, Options{})
		require.NoError(t, err)
		loaded(t, disk)
		entries := chain(0, 1, 1000, 1, 10)
		known := func() core.OpNumber {
			return core.OpNumber(walOf(disk).Inspect().Recorded)
		}
		require.NoError(t, disk.Write(vr.Batch{Entries: entries[:1], Sync: true}))
		before := disk.Syncs()
		require.NoError(t, disk.Write(vr.Batch{Entries: entries[1:2], Sync: true}))
		require.Equal(t, before+1, disk.Syncs(), "one fsync a batch")
		require.Equal(t, core.OpNumber(1), known())
		time.Sleep(wal.RecordEndInterval + time.Millisecond)
		synctest.Wait()
		require.Equal(t, core.OpNumber(2), known())
		require.Equal(t, before+3, disk.Syncs())
		time.Sleep(time.Minute)
		synctest.Wait()
		require.Equal(t, before+3, disk.Syncs(), "nothing new, nothing is written")
		require.NoError(t, disk.Write(vr.Batch{Entries: entries[2:3], Sync: true}))
		time.Sleep(wal.RecordEndDelay + time.Millisecond)
		synctest.Wait()
		require.Equal(t, core.OpNumber(3), known(), "an isolated batch is recorded soon")
		lag, before := core.OpNumber(0), disk.Syncs()
		const gap = 50 * time.Millisecond
		for i := 3; i < len(entries); i++ {
			require.NoError(t, disk.Write(vr.Batch{Entries: entries[i : i+1], Sync: true}))
			time.Sleep(gap)
			lag = max(lag, entries[i].Op-known())
		}
		require.Less(t, disk.Syncs()-before, uint64(len(entries))*9/8, "a gap between batches costs no fsync")
		require.LessOrEqual(t, lag, core.OpNumber(wal.RecordEndInterval/gap+1))
		require.NoError(t, disk.Close())
	})
	again, err := openDisk(directory, Options{})
	require.NoError(t, err)
	require.Equal(t, core.OpNumber(1000), again.log.extent().last, "Close writes it")
	require.NoError(t, again.Close())
}

// TestOldSegmentsAreRemoved: under steady load the directory does not grow, and one file of the log is open.
func TestOldSegmentsAreRemoved(t *testing.T) {
	directory := created(t, LogWAL)
	disk := opened(t, directory)
	entries := chain(0, 1, 3000, 1, 300)
	before, most := openFiles(t), 0
	for i := 0; i < len(entries); i += 3 {
		batch := vr.Batch{Entries: entries[i : i+3], Sync: true}
		if i > 300 && i%300 == 0 {
			writeCheckpoint(t, disk, core.CheckpointMeta{Op: entries[i-1].Op, View: 1, Hash: entries[i-1].Hash}, nil)
			batch.TruncateBelow = entries[i-200].Op
		}
		require.NoError(t, disk.Write(batch))
		names, err := wal.SegmentNames(directory)
		require.NoError(t, err)
		most = max(most, len(names))
	}
	require.Less(t, most, 50, "of 120 and more that were made")
	require.Greater(t, walOf(disk).Inspect().NextSegment, uint64(100))
	require.LessOrEqual(t, openFiles(t), before+1)
	got := loadAfterCrash(t, directory, DurabilitySync)
	require.Less(t, len(got.Entries), 700)
	require.Equal(t, entries[len(entries)-len(got.Entries):], got.Entries)
}

func openFiles(t *testing.T) int {
	t.Helper()
	count := testutil.OpenFiles()
	if count == 0 {
		t.Skip("no /proc")
	}
	return count
}

// Open rejects the wrong kind of log, and accepts either kind if Options.Log is zero.
func TestAnotherLogIsRefused(t *testing.T) {
	for _, log := range allLogs {
		directory := created(t, log)
		other := LogBolt + LogWAL - log
		_, err := Open(directory, Options{Log: other})
		var refusal *LogError
		require.ErrorAs(t, err, &refusal)
		require.ErrorIs(t, err, ErrLog)
		require.Equal(t, &LogError{File: filepath.Join(directory, databaseName), Found: log, Want: other}, refusal)
		require.ErrorContains(t, err, fmt.Sprintf("was created with log %v", log))
		for _, wish := range []Log{0, log} {
			storage, err := Open(directory, Options{Log: wish})
			require.NoError(t, err)
			require.NoError(t, storage.Close())
		}
		found, err := ParseLog(log.String())
		require.NoError(t, err)
		require.Equal(t, log, found)
	}
	_, err := Open(t.TempDir(), Options{Log: logKindCount})
	require.ErrorContains(t, err, "log 3")
	require.ErrorContains(t, CreateLog(t.TempDir(), logKindCount), "log 3")
	none, err := ParseLog("")
	require.NoError(t, err)
	require.Zero(t, none)
	_, err = ParseLog("paper")
	require.ErrorContains(t, err, "bbolt or wal")
}

// A batch of several frames is atomic, because it is written with a transaction.
func TestABatchOfManyFrames(t *testing.T) {
	testutil.SkipUnlessFull(t)
	directory := created(t, LogWAL)
	disk := opened(t, directory)
	require.NoError(t, disk.Write(vr.Batch{Entries: chain(0, 1, 1, 1, 10), Sync: true}))
	payload := strings.Repeat("x", wal.FrameBytesMax/3)
	hash, large := disk.log.extent().lastHash, []core.Entry(nil)
	for op := core.OpNumber(2); op < 7; op++ {
		entry := core.Chained(hash, op, 1, []byte(payload))
		large, hash = append(large, entry), entry.Hash
	}
	before := disk.Syncs()
	require.NoError(t, disk.Write(vr.Batch{Entries: large, Sync: true}))
	require.Equal(t, before+4, disk.Syncs())
	require.NoError(t, disk.Close())
	got := loadAfterCrash(t, directory, DurabilitySync)
	require.Len(t, got.Entries, 6)
	require.Equal(t, hash, got.Entries[5].Hash)
}

// The replica restarts repeatedly, with and without a batch in between.
func TestRestartsLeaveNoFilesBehind(t *testing.T) {
	directory := created(t, LogWAL)
	disk := opened(t, directory)
	entries := chain(0, 1, 30, 1, 10)
	require.NoError(t, disk.Write(vr.Batch{Entries: entries[:1], Sync: true}))
	require.NoError(t, disk.Close())
	for range 10 {
		require.NoError(t, opened(t, directory).Close())
	}
	names, err := wal.SegmentNames(directory)
	require.NoError(t, err)
	require.Len(t, names, 1)
	for i := 1; i < len(entries); i++ {
		disk := opened(t, directory)
		require.NoError(t, disk.Write(vr.Batch{Entries: entries[i : i+1], Sync: true}))
		directory = crashImage(t, directory) // kill -9
		require.NoError(t, disk.Close())
	}
	require.Equal(t, entries, loadAfterCrash(t, directory, DurabilitySync).Entries)
	names, err = wal.SegmentNames(directory)
	require.NoError(t, err)
	total := 0
	for _, data := range readFiles(t, directory) {
		total += len(data)
	}
	require.LessOrEqual(t, len(names), len(entries))
	require.Less(t, total, 200<<10, "closed segments are truncated to their data")
}

func littleEndian(t *testing.T, values ...any) []byte {
	var data bytes.Buffer
	for _, value := range values {
		require.NoError(t, binary.Write(&data, binary.LittleEndian, value))
	}
	return data.Bytes()
}

// forgedBatch encodes a batch as docs/internals/FORMATS.md describes it.
func forgedBatch(t *testing.T, salt uint64, first core.OpNumber, entries []core.Entry) []byte {
	var body []byte
	for i := range entries {
		body = appendEntry(body, &entries[i])
	}
	head := littleEndian(t, salt, first, uint64(0), uint32(len(entries)), uint32(len(body)))
	data := littleEndian(t, head, crc32.Checksum(slices.Concat(head, body), codec.Castagnoli), body)
	return append(data, make([]byte, -len(data)&(wal.SectorBytes-1))...)
}
