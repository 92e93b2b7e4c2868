package backup

import (
	"bytes"
	"context"
	"hash/maphash"
	"slices"

	"github.com/tidwall/btree"

	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
)

const (
	// indexBytesMax bounds the memory of an index. A backup with more keys is restored in several key ranges.
	indexBytesMax = 256 << 20
	// entryBytes is the approximate size of an index entry without its key.
	entryBytes = 80
)

// index is the final state of a chain of backups within a key range, without the values. With it a restore writes each key once: a
// shard would keep every overwritten version for the length of its history.
type index struct {
	within   txn.Range // its end moves down when the index is full
	entries  btree.Map[string, entry]
	bytes    int
	bytesMax int
	seed     maphash.Seed
}

// entry describes the last value of a key.
type entry struct {
	at      position
	hash    uint64 // of the value
	expires txn.Timestamp
}

// position identifies a record among the files of a chain.
type position struct{ file, record int32 }

// expired reports whether the key's TTL has ended at a timestamp.
func (e entry) expired(at txn.Timestamp) bool {
	return e.expires != 0 && e.expires.Millis() <= at.Millis()
}

// readIndex reads and verifies all files, and indexes as many keys at or above from as fit into bytesMax.
func readIndex(ctx context.Context, store Store, files []File, from string, bytesMax int, progress func(files int)) (*index, error) {
	x := &index{within: txn.Range{From: from}, bytesMax: bytesMax, seed: maphash.MakeSeed()}
	for i, file := range files {
		at := position{file: int32(i)}
		err := each(ctx, store, file, func(p *pb.BackupPart) error {
			x.apply(at, p)
			at.record++
			return nil
		})
		if err != nil {
			return nil, err
		}
		progress(i + 1)
	}
	return x, nil
}

func (idx *index) apply(at position, p *pb.BackupPart) {
	if p.GetCovers() {
		idx.deleteOmitted(p)
	}
	for _, object := range p.GetObjects() {
		oid := string(object.GetOid())
		switch {
		case !idx.within.Contains(oid):
		case object.GetState() == pb.BackupState_BACKUP_STATE_PRESENT:
			idx.set(oid, entry{at: at, hash: idx.hash(object.GetValue()), expires: txn.Timestamp(object.GetExpires())})
		case object.GetState() == pb.BackupState_BACKUP_STATE_ABSENT:
			idx.delete(oid)
		}
	}
}

// deleteOmitted deletes the keys that a record's range covers and the record does not name.
func (idx *index) deleteOmitted(p *pb.BackupPart) {
	covered := txn.Range{From: string(p.GetFrom()), To: string(p.GetTo())}
	var omitted []string
	idx.entries.Ascend(covered.From, func(oid string, _ entry) bool {
		if !covered.Contains(oid) {
			return false
		}
		_, named := slices.BinarySearchFunc(p.GetObjects(), []byte(oid), func(object *pb.BackupObject, oid []byte) int {
			return bytes.Compare(object.GetOid(), oid)
		})
		if !named {
			omitted = append(omitted, oid)
		}
		return true
	})
	for _, oid := range omitted {
		idx.delete(oid)
	}
}

func (idx *index) set(oid string, e entry) {
	if _, replaced := idx.entries.Set(oid, e); !replaced {
		idx.bytes += len(oid) + entryBytes
	}
	for idx.bytes > idx.bytesMax && idx.entries.Len() > 1 {
		idx.within.To, _, _ = idx.entries.Max()
		idx.delete(idx.within.To)
	}
}

func (idx *index) delete(oid string) {
	if _, found := idx.entries.Delete(oid); found {
		idx.bytes -= len(oid) + entryBytes
	}
}

func (idx *index) hash(value []byte) uint64 { return maphash.Bytes(idx.seed, value) }

// values calls do with the last value of each indexed key. It skips files that have none.
func (idx *index) values(ctx context.Context, store Store, files []File, progress func(files int), do func(*pb.BackupObject, entry) error) error {
	needed := make([]bool, len(files))
	idx.entries.Scan(func(_ string, e entry) bool {
		needed[e.at.file] = true
		return true
	})
	for i, file := range files {
		if !needed[i] {
			continue
		}
		at := position{file: int32(i)}
		err := each(ctx, store, file, func(p *pb.BackupPart) error {
			for _, object := range p.GetObjects() {
				if e, found := idx.entries.Get(string(object.GetOid())); found && e.at == at {
					if err := do(object, e); err != nil {
						return err
					}
				}
			}
			at.record++
			return nil
		})
		if err != nil {
			return err
		}
		progress(i + 1)
	}
	return nil
}
