package pebblerows

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sort"
	"time"

	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/sstable/block"
	"github.com/cockroachdb/pebble/v2/sstable/block/blockkind"
	"github.com/cockroachdb/pebble/v2/sstable/colblk"
	"github.com/cockroachdb/pebble/v2/sstable/valblk"
)

// samplesPerTable is the number of a table's bytes whose rows stand for all others.
const samplesPerTable = 64

// usage estimates how much of a table is dead: overwritten or deleted. A put does not read the row that it replaces,
// so nothing else knows its size. Rows are sampled by size, because a few large ones may take most of the space.
type usage struct {
	foundAt                   time.Time
	described                 bool
	rows, rowBytes, deadBytes int64
	// live has the sorted keys of the sampled rows that are not known to be dead. Each stands for sampleBytes, which
	// is 0 until the table is sampled.
	live        []string
	sampleBytes int64
	// checked has the numbers of the tables that hide none of live.
	checked map[int64]bool
}

// survey sets the usage of all tables, and returns it by their numbers, with the bytes that it has read for sampling.
// It leaves a table that it cannot read to the next survey. Reads and the daily pass report damage.
func (s *store) survey(tables levels, known map[int64]*usage) (usages map[int64]*usage, readBytes int64) {
	usages = map[int64]*usage{}
	unchecked := map[*placedTable][]*usage{} // by newer table
	for _, t := range slices.Concat(tables...) {
		t.usage = cmp.Or(known[t.number], &usage{foundAt: time.Now()})
		usages[t.number] = t.usage
		if !t.described {
			_ = s.readTable(t, func(reader *sstable.Reader) error { return t.describe(s.ctx, reader) })
		}
		newer, checked := tables.above(t), map[int64]bool{}
		if len(newer) > 0 && t.rows > 0 && t.sampleBytes == 0 && readBytes < sampleBytesMax {
			_ = s.readTable(t, func(reader *sstable.Reader) error { return s.sample(t, reader, &readBytes) })
		}
		for _, other := range newer {
			if t.checked[other.number] {
				checked[other.number] = true
			} else if len(t.live) > 0 {
				unchecked[other] = append(unchecked[other], t.usage)
			}
		}
		t.checked = checked
	}
	for newer, below := range unchecked {
		err := s.readTable(newer, func(reader *sstable.Reader) error { return dropHidden(s.ctx, reader, below) })
		for _, u := range below {
			u.checked[newer.number] = err == nil
		}
	}
	return usages, readBytes
}

// readTable reads a table without the caches. It fails if a compaction has removed the table.
func (s *store) readTable(t *placedTable, read func(*sstable.Reader) error) error {
	if err := s.err(); err != nil {
		return err
	}
	file, err := s.fs.Open(fmt.Sprintf("%s/%06d%s", databaseDirectory, t.number, tableSuffix))
	if err != nil {
		return err
	}
	defer func() { _ = file.Close() }() // it is only read, and the reader holds nothing else
	readable, err := sstable.NewSimpleReadable(file)
	if err != nil {
		return err
	}
	reader, err := sstable.NewReader(s.ctx, readable, s.options.MakeReaderOptions())
	if err != nil {
		return err
	}
	return read(reader)
}

// describe reads the sizes of a table's rows. Those that a compaction has kept only for a view are dead.
func (u *usage) describe(ctx context.Context, reader *sstable.Reader) error {
	p, err := reader.ReadPropertiesBlock(ctx, nil)
	if err != nil {
		return err
	}
	u.described, u.rows, u.rowBytes = true, int64(p.NumEntries-p.NumDeletions), int64(p.RawKeySize+p.RawValueSize)
	kept := float64(p.SnapshotPinnedKeySize+p.SnapshotPinnedValueSize) / float64(max(u.rowBytes, 1))
	u.deadBytes = int64(kept * float64(p.DataSize+p.ValueBlocksSize))
	return nil
}

// sample divides the data of a table with rows into equal parts, and takes the row of a random byte of each part.
func (s *store) sample(t *placedTable, reader *sstable.Reader, readBytes *int64) error {
	layout, err := reader.Layout()
	if err != nil {
		return err
	}
	blocks, random := layout.Data, rand.New(rand.NewPCG(uint64(t.number), 0))
	part := float64(blocks[len(blocks)-1].Offset+blocks[len(blocks)-1].Length) / samplesPerTable
	var current block.Handle
	var live, keys []string
	var ends []uint64
	for n := range samplesPerTable {
		offset := uint64((float64(n) + random.Float64()) * part)
		next := sort.Search(len(blocks), func(i int) bool { return blocks[i].Offset > offset })
		if handle := blocks[next-1].Handle; handle != current {
			current, *readBytes = handle, *readBytes+int64(handle.Length)
			if keys, ends, err = s.readBlock(reader, handle); err != nil {
				return err
			}
		}
		row, _ := slices.BinarySearch(ends, ends[len(ends)-1]*min(offset-current.Offset, current.Length)/current.Length)
		live = append(live, keys[row])
	}
	t.live, t.sampleBytes = live, max(int64(part), 1)
	return nil
}

// readBlock returns the keys of a data block, and the uncompressed offset at which each row ends.
func (s *store) readBlock(reader *sstable.Reader, handle block.Handle) (keys []string, ends []uint64, err error) {
	noMetadata := func(*block.Metadata, []byte) error { return nil }
	data, err := reader.BlockReader().Read(s.ctx, block.NoReadEnv, nil, handle, blockkind.SSTableData, noMetadata)
	if err != nil {
		return nil, nil, err
	}
	defer data.Release()
	var decoder colblk.DataBlockDecoder
	var rows colblk.DataBlockIter
	schema, end := s.options.KeySchemas[s.options.KeySchema], uint64(0)
	decoder.Init(schema, data.BlockData())
	rows.InitOnce(schema, reader.Comparer, &valblk.Reader{}) // only kept rows have their values in other blocks
	if err := rows.Init(&decoder, sstable.NoTransforms); err != nil {
		return nil, nil, err
	}
	for row := rows.First(); row != nil; row = rows.Next() {
		end += uint64(len(row.K.UserKey) + len(row.V.LazyValue().ValueOrHandle))
		keys, ends = append(keys, string(row.K.UserKey)), append(ends, end)
	}
	return keys, ends, rows.Close()
}

// dropHidden counts the samples that a newer table overwrites or deletes as dead.
func dropHidden(ctx context.Context, newer *sstable.Reader, below []*usage) error {
	ranges, err := newer.NewRawRangeDelIter(ctx, sstable.NoFragmentTransforms, sstable.NoReadEnv)
	if err != nil {
		return err
	}
	if ranges != nil {
		defer ranges.Close()
	}
	rows, err := newer.NewIter(sstable.NoTransforms, nil, nil, sstable.AssertNoBlobHandles)
	if err != nil {
		return err
	}
	var sought, found string // no row is between them; a seek could read a large value again
	hides := func(key string) bool {
		if key < sought || key > found {
			sought, found = key, ""
			if row := rows.SeekGE([]byte(key), 0); row != nil {
				found = string(row.K.UserKey)
			}
			err = cmp.Or(err, rows.Error())
		}
		if key == found || ranges == nil {
			return key == found
		}
		deleted, seekErr := ranges.SeekGE([]byte(key))
		err = cmp.Or(err, seekErr)
		return deleted != nil && string(deleted.Start) <= key
	}
	for _, u := range below {
		before := len(u.live)
		u.live = slices.DeleteFunc(u.live, hides)
		u.deadBytes += int64(before-len(u.live)) * u.sampleBytes
	}
	return cmp.Or(err, rows.Close())
}
