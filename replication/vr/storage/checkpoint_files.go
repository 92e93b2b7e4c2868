package storage

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"path/filepath"

	"github.com/viewline/viewline/internal/base/sys/dirpin"
	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/replication/internal/filestore"
	"github.com/viewline/viewline/replication/vr"
	"github.com/viewline/viewline/replication/vr/core"
)

// This file has what Disk and Memory share for checkpoints of files.

var (
	_ vr.FileStorage = (*Disk)(nil)
	_ vr.FileStorage = (*volatile)(nil)
	_ vr.FileStorage = (*Memory)(nil)
)

// The callbacks of vr.FileStorage.
type (
	writeFilesFunc = func(head io.Writer, files replication.FileWriter) error
	readFilesFunc  = func(meta core.CheckpointMeta, head io.Reader, files replication.FileReader) error
)

// fileSource stores the files of a new checkpoint, and returns them once they are durable. It passes errors of the
// store through fail, and returns other errors unchanged.
type fileSource func(store *filestore.Store, fail func(error) error) (*filestore.Checkpoint, error)

// fromSnapshot returns the source whose files a state machine writes.
func fromSnapshot(write writeFilesFunc) fileSource {
	return func(store *filestore.Store, fail func(error) error) (files *filestore.Checkpoint, err error) {
		writer := store.NewWriter()
		defer func() { err = errors.Join(err, writer.Abort()) }()
		if err := write(writer.Head(), writer); err != nil && writer.Err() == nil {
			return nil, wrapNoSpace(err) // the state machine may write files of its own
		}
		if files, err = writer.Finish(); err != nil {
			return nil, fail(err)
		}
		return files, nil
	}
}

// fromStream returns the source that unpacks a received stream. An invalid stream is an ErrChunk.
func fromStream(stream io.Reader, identity vr.CheckpointIdentity) fileSource {
	return fromTransfer(func(store *filestore.Store) (*filestore.Checkpoint, error) {
		return unpack(store, stream)
	}, identity)
}

// fromTransfer returns the source that completes a transfer with finish, and checks the result.
func fromTransfer(finish func(*filestore.Store) (*filestore.Checkpoint, error), id vr.CheckpointIdentity) fileSource {
	return func(store *filestore.Store, fail func(error) error) (*filestore.Checkpoint, error) {
		files, err := finish(store)
		switch {
		case errors.Is(err, filestore.ErrStream), errors.Is(err, ErrDamaged):
			return nil, fmt.Errorf("%w: %v", vr.ErrChunk, err) //nolint:errorlint // only the download is lost, so this is no ErrDamaged
		case err != nil:
			return nil, fail(err)
		}
		if err := received(0, 0).CheckDigest(&id, manifestDigest(files)); err != nil {
			return nil, errors.Join(err, files.Release())
		}
		return files, nil
	}
}

// fromCheckpoint returns the source that copies the files of another store.
func fromCheckpoint(original *filestore.Checkpoint) fileSource {
	return func(store *filestore.Store, fail func(error) error) (*filestore.Checkpoint, error) {
		stream := original.OpenStream()
		defer func() { _ = stream.Close() }() // original still holds the files
		files, err := unpack(store, io.NewSectionReader(stream, 0, stream.Size()))
		if err != nil {
			return nil, fail(err)
		}
		return files, nil
	}
}

func unpack(store *filestore.Store, stream io.Reader) (*filestore.Checkpoint, error) {
	receiver := store.NewReceiver()
	if _, err := io.Copy(receiver, stream); err != nil {
		return nil, errors.Join(err, receiver.Abort())
	}
	return receiver.Finish()
}

// manifestDigest returns the digest in the identity of a checkpoint of files.
func manifestDigest(files *filestore.Checkpoint) [sha256.Size]byte {
	return sha256.Sum256(files.Manifest().Encode())
}

// heldFiles is a checkpoint of files that is being read. Its files stay until release.
type heldFiles struct {
	meta      core.CheckpointMeta
	files     *filestore.Checkpoint
	directory string
	pin       *dirpin.Dir // of directory, or nil
}

// fileError converts damage of a file to a *DamageError, and returns other errors unchanged.
func fileError(directory string, op core.OpNumber, err error) error {
	var found *filestore.DamageError
	if !errors.As(err, &found) {
		return err
	}
	damage := damaged(filepath.Join(directory, found.Name), op, "this file of the checkpoint %s", found.Reason)
	damage.Err = found.Err
	return damage
}

// restorerFunc adapts a function to replication.FileRestorer.
type restorerFunc func(head io.Reader, files replication.FileReader) error

func (f restorerFunc) RestoreFiles(head io.Reader, files replication.FileReader) error {
	return f(head, files)
}

// read implements ReadFileCheckpoint, and releases the files. h may be nil.
func (h *heldFiles) read(read readFilesFunc) (err error) {
	if h == nil {
		return fmt.Errorf("%w with files", vr.ErrNoCheckpoint)
	}
	defer func() { err = errors.Join(err, h.files.Release()) }()
	err = h.files.Restore(restorerFunc(func(head io.Reader, files replication.FileReader) error { return read(h.meta, head, files) }), nil)
	return fileError(h.directory, h.meta.Op, err)
}

// serve implements HoldCheckpoint. Closing the result releases the files.
func (h *heldFiles) serve() vr.HeldCheckpoint {
	return &servedFiles{heldFiles: h, stream: h.files.OpenStream(), digest: manifestDigest(h.files)}
}

// servedFiles is a checkpoint of files that other replicas are fetching.
type servedFiles struct {
	*heldFiles
	stream *filestore.Stream
	digest [sha256.Size]byte
}

// Identity returns the checkpoint's identity.
func (s *servedFiles) Identity() vr.CheckpointIdentity {
	return vr.CheckpointIdentity{Meta: s.meta, Digest: s.digest, Files: true}
}

// Bytes is the length of the stream.
func (s *servedFiles) Bytes() uint64 { return uint64(s.stream.Size()) }

// Chunk reads a chunk of the stream. Damage of a file is reported with the chunk that has its last byte.
func (s *servedFiles) Chunk(index uint64) (replication.Chunk, error) {
	if index > (s.Bytes()-1)/chunkBytesMax {
		return replication.Chunk{}, io.EOF
	}
	offset := int64(index) * chunkBytesMax
	data := make([]byte, min(s.stream.Size()-offset, chunkBytesMax))
	if _, err := s.stream.ReadAt(data, offset); err != nil {
		err = unreadable(s.directory, s.meta.Op, fileError(s.directory, s.meta.Op, err))
		return replication.Chunk{}, fmt.Errorf("storage: chunk %d: %w", index, s.pin.Explain(err))
	}
	return replication.Chunk{Index: index, Checksum: chunkSum(uint32(index), data), Data: data}, nil
}

// Close releases the files.
func (s *servedFiles) Close() error {
	return s.pin.Explain(errors.Join(s.stream.Close(), s.files.Release()))
}
