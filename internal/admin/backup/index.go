package backup

import (
	"context"
	"fmt"
	"hash/maphash"
	"slices"

	"github.com/viewline/viewline/internal/base/sys/spool"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
)

// indexBytesMax is the size at which an index moves from memory to a temporary file.
const indexBytesMax = 32 << 20

// index is a copy of a chain of backups with hashes in place of the values. Each record is sorted, so merging them
// gives the final state. With it a restore writes each key once: a shard would keep every overwritten version for the
// length of its history. Memory has a summary of each record, and one bit for each key.
type index struct {
	spool   *spool.Spool
	records []indexedRecord // in the order of the chain
	ends    []int           // for each file, the number of records up to its end
	seed    maphash.Seed
}

// indexedRecord locates the entries of a record.
type indexedRecord struct {
	firstKey     string
	offset, size int64
	// final has a bit for each object that is the last value of its key. It ends with the last such bit.
	final []byte
}

func (r *indexedRecord) setFinal(object int) {
	for len(r.final) <= object/8 {
		r.final = append(r.final, 0)
	}
	r.final[object/8] |= 1 << (object % 8)
}

func (r *indexedRecord) isFinal(object int) bool {
	return object/8 < len(r.final) && r.final[object/8]&(1<<(object%8)) != 0
}

// newIndex returns an empty index, which the caller must close.
func newIndex(directory string, memoryMax int) *index {
	return &index{spool: spool.New(directory, memoryMax), seed: maphash.MakeSeed()}
}

func (idx *index) close() { idx.spool.Discard() }

func (idx *index) hash(value []byte) uint64 { return maphash.Bytes(idx.seed, value) }

// build reads and verifies all files, and finds the last value of each key.
func (idx *index) build(ctx context.Context, store Store, files []File, progress func(files int)) error {
	for i, file := range files {
		if err := each(ctx, store, file, idx.add); err != nil {
			return err
		}
		idx.ends = append(idx.ends, len(idx.records))
		progress(i + 1)
	}
	m := idx.merge()
	for m.next(ctx) {
		idx.records[m.entry.record].setFinal(m.entry.object)
	}
	return m.err
}

func (idx *index) add(p *pb.BackupPart) error { return idx.addWith(p, idx.hash) }

// addWith adds a record, in which the result of summarize stands for each value.
func (idx *index) addWith(p *pb.BackupPart, summarize func(value []byte) uint64) error {
	record := indexedRecord{offset: idx.spool.Size()}
	var data []byte
	add := func(e entry) {
		if data == nil {
			record.firstKey = e.key
		}
		data = e.appendTo(data)
	}
	covered := txn.Range{From: string(p.GetFrom()), To: string(p.GetTo())}
	covers := p.GetCovers() && (covered.To == "" || covered.From < covered.To)
	if covers {
		add(entry{kind: entryRangeStart, key: covered.From})
	}
	for _, object := range p.GetObjects() {
		e := entry{kind: entryUnchanged, key: string(object.GetOid())}
		switch object.GetState() {
		case pb.BackupState_BACKUP_STATE_PRESENT:
			e.kind, e.hash, e.expires = entryPresent, summarize(object.GetValue()), txn.Timestamp(object.GetExpires())
		case pb.BackupState_BACKUP_STATE_ABSENT:
			e.kind = entryAbsent
		default:
		}
		add(e)
	}
	if covers && covered.To != "" {
		add(entry{kind: entryRangeEnd, key: covered.To})
	}
	record.size = int64(len(data))
	idx.records = append(idx.records, record)
	return indexError(idx.spool.Append(data))
}

// indexError wraps an error of a temporary file, unless it is nil.
func indexError(err error) error {
	if err != nil {
		return fmt.Errorf("backup: temporary index: %w", err)
	}
	return nil
}

// values calls do with the last value of each key. It skips files that have none.
func (idx *index) values(
	ctx context.Context, store Store, files []File, progress func(files int), do func(*pb.BackupObject) error,
) error {
	start := 0
	for i, file := range files {
		records := idx.records[start:idx.ends[i]]
		start = idx.ends[i]
		if !slices.ContainsFunc(records, func(r indexedRecord) bool { return r.final != nil }) {
			continue
		}
		err := each(ctx, store, file, func(p *pb.BackupPart) error {
			for n, object := range p.GetObjects() {
				if records[0].isFinal(n) {
					if err := do(object); err != nil {
						return err
					}
				}
			}
			records = records[1:]
			return nil
		})
		if err != nil {
			return err
		}
		progress(i + 1)
	}
	return nil
}
