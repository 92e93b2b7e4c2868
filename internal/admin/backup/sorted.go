package backup

import (
	"context"
	"encoding/binary"
	"io"
	"slices"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/base/sys/spool"
	pb "github.com/viewline/viewline/proto/viewline/v1"
)

const (
	// sortedBytesMax is the size at which ReadSorted moves its keys, or its values, to a temporary file.
	sortedBytesMax = 4 << 20
	// lengthBytes is the size of the length that precedes each of those values.
	lengthBytes = 4
)

// ReadSorted calls emit for each key of a range in a chain of backups, in ascending order, including expired keys. It
// emits nothing unless all files are intact. The directory scratch needs room for all of the chain's values in that
// range. progress is called after each file.
func ReadSorted(
	ctx context.Context, store Store, chain []Backup, within clerk.Range, scratch string, progress func(files, of int),
	emit func(clerk.Object) error,
) error {
	x := newIndex(scratch, sortedBytesMax)
	defer x.close()
	values := spool.New(scratch, sortedBytesMax)
	defer values.Discard()
	files := filesOf(chain)
	for i, file := range files {
		err := each(ctx, store, file, func(p *pb.BackupPart) error {
			isOutside := func(object *pb.BackupObject) bool { return !within.Contains(string(object.GetOid())) }
			p.Objects = slices.DeleteFunc(p.Objects, isOutside)
			return x.addWithValues(p, values)
		})
		if err != nil {
			return err
		}
		progress(i+1, len(files))
	}
	m := x.merge()
	for m.next(ctx) {
		value, err := readValue(values, int64(m.entry.hash))
		if err != nil {
			return indexError(err)
		}
		if err := emit(clerk.Object{OID: m.entry.key, Value: value, Expires: m.entry.expires}); err != nil {
			return err
		}
	}
	return m.err
}

// addWithValues appends the values of a record to a spool, and indexes their offsets in place of their hashes.
func (idx *index) addWithValues(p *pb.BackupPart, values *spool.Spool) error {
	var data []byte
	err := idx.addWith(p, func(value []byte) uint64 {
		offset := uint64(values.Size()) + uint64(len(data))
		data = append(binary.LittleEndian.AppendUint32(data, uint32(len(value))), value...)
		return offset
	})
	if err != nil {
		return err
	}
	return indexError(values.Append(data))
}

func readValue(values *spool.Spool, offset int64) ([]byte, error) {
	var length [lengthBytes]byte
	if _, err := io.ReadFull(values.Section(offset, lengthBytes), length[:]); err != nil {
		return nil, err
	}
	value := make([]byte, binary.LittleEndian.Uint32(length[:]))
	_, err := io.ReadFull(values.Section(offset+lengthBytes, int64(len(value))), value)
	return value, err
}
