package backup

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"

	"google.golang.org/protobuf/proto"

	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
)

// A file is a header and records, as docs/internals/FORMATS.md says.
const (
	fileMagic    = "viewback"
	headerBytes  = len(fileMagic) + 4
	filePrefix   = "backup-"
	fileSuffix   = ".part"
	fileBytes    = 16 << 20  // a file is closed after the record that exceeds this size
	partBytes    = 256 << 10 // a record is closed after the key that exceeds this size
	partMax      = 4 << 20
	fileMax      = fileBytes + partMax + 8
	objectBytes  = 64 // approximate encoding overhead per key
	recordHeader = 8
)

// part is a record under construction.
type part struct {
	*pb.BackupPart
	bytes int
}

func (p *part) add(oid string, state pb.BackupState, value []byte, expires txn.Timestamp) {
	p.Objects = append(p.Objects, &pb.BackupObject{Oid: []byte(oid), State: state, Value: value, Expires: uint64(expires)})
	p.bytes += len(oid) + len(value) + objectBytes
}

func (p *part) full() bool { return p.bytes >= partBytes }

// writer writes the records of a backup into files.
type writer struct {
	store     Store
	stem      string // prefix of the file names
	fileBytes int    // the size at which a file is written
	file      bytes.Buffer
	files     []File
	objects   int64
	bytes     int64
}

func newWriter(store Store, began txn.Timestamp) *writer {
	w := &writer{store: store, stem: fileStem(began), fileBytes: fileBytes}
	w.file = *bytes.NewBuffer(make([]byte, 0, fileMax)) // unused pages cost nothing, whereas growing copies them
	return w
}

func fileStem(began txn.Timestamp) string { return fmt.Sprintf("%s%d-", filePrefix, began) }

func (w *writer) write(ctx context.Context, p *part) error {
	if len(p.Objects) == 0 && !p.Covers {
		return nil
	}
	if err := check(p.BackupPart); err != nil {
		return err // a restore would refuse the record
	}
	if w.file.Len() == 0 {
		w.file.Write(binary.LittleEndian.AppendUint32([]byte(fileMagic), FormatNewest))
	}
	begin := w.file.Len()
	w.file.Write(make([]byte, recordHeader))
	data, err := proto.MarshalOptions{}.MarshalAppend(w.file.AvailableBuffer(), p.BackupPart)
	if err != nil {
		return fmt.Errorf("backup: %w", err)
	}
	w.file.Write(data)
	header := w.file.Bytes()[begin:]
	binary.LittleEndian.PutUint32(header, uint32(len(data)))
	binary.LittleEndian.PutUint32(header[4:], crc32.Checksum(data, crc32.MakeTable(crc32.Castagnoli)))
	for _, object := range p.Objects {
		if object.GetState() == pb.BackupState_BACKUP_STATE_PRESENT {
			w.objects++
		}
	}
	if w.file.Len() < w.fileBytes {
		return nil
	}
	return w.flush(ctx)
}

// written returns how many bytes the backup has so far.
func (w *writer) written() int64 { return w.bytes + int64(w.file.Len()) }

// flush writes the current file.
func (w *writer) flush(ctx context.Context) error {
	if w.file.Len() == 0 {
		return nil
	}
	file := File{Name: fmt.Sprintf("%s%06d%s", w.stem, len(w.files)+1, fileSuffix), Bytes: int64(w.file.Len()), Sum: sumOf(w.file.Bytes())}
	if err := w.store.Write(ctx, file.Name, w.file.Bytes()); err != nil {
		return err
	}
	w.files = append(w.files, file)
	w.bytes += file.Bytes
	w.file.Reset()
	return nil
}

// discard removes the written files on a best-effort basis. The next backup removes the rest.
func (w *writer) discard(ctx context.Context) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanupTimeout)
	defer cancel()
	for _, file := range w.files {
		_ = w.store.Remove(ctx, file.Name)
	}
}

// each calls do for every record of a file. It returns the error of do, or an ErrDamaged or ErrFormat that describes
// the fault.
func each(ctx context.Context, store Store, file File, do func(*pb.BackupPart) error) error {
	data, err := store.Read(ctx, file.Name, fileMax)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return fmt.Errorf("%w: %s is missing", ErrDamaged, file.Name)
	case err != nil:
		return err
	case int64(len(data)) != file.Bytes:
		return fmt.Errorf("%w: %s has %d bytes of %d", ErrDamaged, file.Name, len(data), file.Bytes)
	case sumOf(data) != file.Sum:
		return fmt.Errorf("%w: %s was altered", ErrDamaged, file.Name)
	}
	for data, err = records(data); len(data) > 0 && err == nil; {
		var part *pb.BackupPart
		if part, data, err = nextPart(data); err == nil {
			if err := do(part); err != nil {
				return err
			}
		}
	}
	if err != nil {
		return fmt.Errorf("%w: %s", err, file.Name)
	}
	return nil
}

// intact verifies a file.
func intact(ctx context.Context, store Store, file File) error {
	return each(ctx, store, file, func(*pb.BackupPart) error { return nil })
}

// records returns what follows the header of a file.
func records(data []byte) ([]byte, error) {
	if len(data) < headerBytes || string(data[:len(fileMagic)]) != fileMagic {
		return nil, fmt.Errorf("%w: not a backup file", ErrDamaged)
	}
	if format := binary.LittleEndian.Uint32(data[len(fileMagic):]); format != FormatNewest {
		return nil, fmt.Errorf("%w: %d, and this release knows %d", ErrFormat, format, FormatNewest)
	}
	return data[headerBytes:], nil
}

// nextPart returns the first record, and what follows it.
func nextPart(data []byte) (part *pb.BackupPart, rest []byte, err error) {
	if len(data) < recordHeader {
		return nil, nil, fmt.Errorf("%w: truncated record", ErrDamaged)
	}
	size, sum := binary.LittleEndian.Uint32(data), binary.LittleEndian.Uint32(data[4:])
	if data = data[recordHeader:]; size > partMax || int(size) > len(data) {
		return nil, nil, fmt.Errorf("%w: a record of %d bytes", ErrDamaged, size)
	}
	record, part := data[:size], &pb.BackupPart{}
	if crc32.Checksum(record, crc32.MakeTable(crc32.Castagnoli)) != sum {
		return nil, nil, fmt.Errorf("%w: a record has a checksum mismatch", ErrDamaged)
	}
	if err := proto.Unmarshal(record, part); err != nil {
		return nil, nil, fmt.Errorf("%w: %w", ErrDamaged, err)
	}
	return part, data[size:], check(part)
}

// check returns ErrDamaged for an invalid record.
func check(p *pb.BackupPart) error {
	within, last := txn.Range{From: string(p.GetFrom()), To: string(p.GetTo())}, ""
	isEmpty := within.From == within.To && len(p.GetObjects()) == 0 // releases before 1.1.0 wrote such records
	if err := within.Check(); err != nil && !isEmpty {
		return fmt.Errorf("%w: %w", ErrDamaged, err)
	}
	for _, object := range p.GetObjects() {
		oid := string(object.GetOid())
		if txn.CheckOID(oid) != nil || txn.CheckValue(object.GetValue()) != nil || oid <= last || p.GetCovers() && !within.Contains(oid) {
			return fmt.Errorf("%w: a record has %.100q out of order, or too large", ErrDamaged, oid)
		}
		switch object.GetState() {
		case pb.BackupState_BACKUP_STATE_PRESENT, pb.BackupState_BACKUP_STATE_ABSENT, pb.BackupState_BACKUP_STATE_UNCHANGED:
		default:
			return fmt.Errorf("%w: %.100q has state %d", ErrDamaged, oid, object.GetState())
		}
		last = oid
	}
	return nil
}

// Verify reads all files, and returns an error for each that is missing, damaged, or of a newer release.
func Verify(ctx context.Context, store Store, progress func(File)) (*Manifest, []error, error) {
	manifest, err := ReadManifest(ctx, store)
	if err != nil {
		return nil, nil, err
	}
	var wrong []error
	for _, b := range manifest.Backups {
		for _, file := range b.Files {
			if err := intact(ctx, store, file); errors.Is(err, ErrDamaged) || errors.Is(err, ErrFormat) {
				wrong = append(wrong, err)
			} else if err != nil {
				return manifest, wrong, err
			}
			if progress != nil {
				progress(file)
			}
		}
	}
	return manifest, wrong, nil
}
