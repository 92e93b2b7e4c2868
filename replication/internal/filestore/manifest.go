package filestore

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"slices"

	"github.com/viewline/viewline/replication"
)

const (
	manifestMagic = "VLFILES1"
	// linkedMagic starts a manifest with a linked file, whose size has linkedFlag set.
	linkedMagic = "VLFILES2"
	linkedFlag  = 1 << 63
	// manifestPrefixBytes covers the magic and the number of files.
	manifestPrefixBytes = len(manifestMagic) + 4
	// fileRecordBytes covers an ID and a size.
	fileRecordBytes = len(replication.FileID{}) + 8

	// FilesMax is the most files that a checkpoint can have, besides its head.
	FilesMax = 1 << 20
	// contentBytesMax bounds the sum of the sizes in a manifest, so that offsets cannot overflow.
	contentBytesMax = 1 << 60
)

// File describes an immutable file.
type File struct {
	ID   replication.FileID
	Size int64
	// Linked means that the file was added with Writer.Link, on this replica or another.
	Linked bool
}

// Manifest lists the contents of a checkpoint.
type Manifest struct {
	Head File
	// Files are sorted by ID, without duplicates.
	Files []File
}

func compareFiles(a, b File) int { return bytes.Compare(a.ID[:], b.ID[:]) }

// all returns the head and the files, in the order of a stream.
func (m Manifest) all() []File { return append([]File{m.Head}, m.Files...) }

func manifestBytes(files int) int { return manifestPrefixBytes + (1+files)*fileRecordBytes + 4 }

func checksum(data []byte) uint32 { return crc32.Checksum(data, crc32.MakeTable(crc32.Castagnoli)) }

// StreamSize returns the length of the checkpoint's Stream.
func (m Manifest) StreamSize() int64 {
	size := int64(manifestBytes(len(m.Files))) + m.Head.Size
	for _, file := range m.Files {
		size += file.Size
	}
	return size
}

func (m Manifest) hasLinks() bool {
	return slices.ContainsFunc(m.Files, func(file File) bool { return file.Linked })
}

// magic returns the oldest version that can express the manifest.
func (m Manifest) magic() string {
	if m.hasLinks() {
		return linkedMagic
	}
	return manifestMagic
}

// StreamHasLinks reports whether the Stream that starts with these bytes has linked files.
func StreamHasLinks(start []byte) bool { return hasMagic(start, linkedMagic) }

func hasMagic(data []byte, magic string) bool { return bytes.HasPrefix(data, []byte(magic)) }

// Encode returns the manifest's only encoding.
func (m Manifest) Encode() []byte {
	data := append(make([]byte, 0, manifestBytes(len(m.Files))), m.magic()...)
	data = binary.LittleEndian.AppendUint32(data, uint32(len(m.Files)))
	for _, file := range m.all() {
		size := uint64(file.Size)
		if file.Linked {
			size |= linkedFlag
		}
		data = binary.LittleEndian.AppendUint64(append(data, file.ID[:]...), size)
	}
	return binary.LittleEndian.AppendUint32(data, checksum(data))
}

// manifestLength returns the length of the manifest that data starts with.
func manifestLength(data []byte) (int, error) {
	if len(data) < manifestPrefixBytes || !hasMagic(data, manifestMagic) && !hasMagic(data, linkedMagic) {
		return 0, fmt.Errorf("%w: not a manifest of this version", ErrStream)
	}
	count := binary.LittleEndian.Uint32(data[len(manifestMagic):])
	if count > FilesMax {
		return 0, fmt.Errorf("%w: the manifest lists %d files, the limit is %d", ErrStream, count, FilesMax)
	}
	return manifestBytes(int(count)), nil
}

// DecodeManifest decodes exactly what Encode returns. Its errors match ErrStream.
func DecodeManifest(data []byte) (Manifest, error) {
	length, err := manifestLength(data)
	if err != nil {
		return Manifest{}, err
	}
	if len(data) != length {
		return Manifest{}, fmt.Errorf("%w: the manifest has %d bytes, want %d", ErrStream, len(data), length)
	}
	if checksum(data[:length-4]) != binary.LittleEndian.Uint32(data[length-4:]) {
		return Manifest{}, fmt.Errorf("%w: manifest checksum mismatch", ErrStream)
	}
	var files []File
	var total uint64
	for rest := data[manifestPrefixBytes : length-4]; len(rest) > 0; rest = rest[fileRecordBytes:] {
		size := binary.LittleEndian.Uint64(rest[len(replication.FileID{}):])
		linked := size&linkedFlag != 0
		size &^= linkedFlag
		if size > contentBytesMax-total {
			return Manifest{}, fmt.Errorf("%w: the manifest lists more than %d bytes", ErrStream, uint64(contentBytesMax))
		}
		file := File{ID: replication.FileID(rest), Size: int64(size), Linked: linked}
		if len(files) > 1 && compareFiles(files[len(files)-1], file) >= 0 {
			return Manifest{}, fmt.Errorf("%w: the manifest is not sorted", ErrStream)
		}
		files, total = append(files, file), total+size
	}
	manifest := Manifest{Head: files[0], Files: files[1:]}
	if manifest.Head.Linked || !hasMagic(data, manifest.magic()) {
		return Manifest{}, fmt.Errorf("%w: the linked files contradict the manifest's version", ErrStream)
	}
	return manifest, nil
}
