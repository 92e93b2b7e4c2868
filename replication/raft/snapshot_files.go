package raft

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"

	hraft "github.com/hashicorp/raft"

	"github.com/viewline/viewline/internal/base/sys/diskspace"
	"github.com/viewline/viewline/internal/parts/rows"
	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/replication/internal/filestore"
	"github.com/viewline/viewline/replication/internal/telemetry"
)

// sharedFiles is the state of a snapshot that was written by replication.FileSnapshot. The snapshot file stores the
// prefix and the manifest. The library reads and transfers the prefix and the checkpoint's stream.
type sharedFiles struct {
	prefix     []byte // stateVersionFiles and the members
	checkpoint *filestore.Checkpoint
}

// size returns the length of the state as the library sees it.
func (f *sharedFiles) size() int64 {
	return int64(len(f.prefix)) + f.checkpoint.Manifest().StreamSize()
}

// release removes the files that nothing else holds. f may be nil.
func (f *sharedFiles) release() error {
	if f == nil {
		return nil
	}
	return f.checkpoint.Release()
}

// loadFiles verifies and holds the files that the state in a snapshot file lists.
func (b *fileBackend) loadFiles(id string, state io.Reader) (*sharedFiles, error) {
	data, err := io.ReadAll(state)
	if err != nil {
		return nil, err
	}
	length, err := prefixLength(data)
	if err != nil || length > len(data) || data[0] != stateVersionFiles {
		return nil, fmt.Errorf("%w: %s has an invalid state", ErrDamaged, b.path(id))
	}
	manifest, err := filestore.DecodeManifest(data[length:])
	if err != nil {
		return nil, fmt.Errorf("%w: %s: %w", ErrDamaged, b.path(id), err)
	}
	checkpoint, err := b.files.Load(manifest)
	if err != nil {
		return nil, b.wrapDamage(err)
	}
	return &sharedFiles{prefix: data[:length:length], checkpoint: checkpoint}, nil
}

// wrapDamage turns the damage of a shared file into an ErrDamaged.
func (b *fileBackend) wrapDamage(err error) error {
	if errors.Is(err, filestore.ErrDamaged) {
		return fmt.Errorf("%w: %s: %w", ErrDamaged, b.directory, err)
	}
	return err
}

// filesReader is an open snapshot of shared files, which it holds until Close.
type filesReader struct {
	backend    *fileBackend
	state      io.Reader
	stream     *filestore.Stream
	checkpoint *filestore.Checkpoint
}

func (b *fileBackend) openFiles(f *sharedFiles) *filesReader {
	stream := f.checkpoint.OpenStream()
	state := io.MultiReader(bytes.NewReader(f.prefix), io.NewSectionReader(stream, 0, stream.Size()))
	return &filesReader{backend: b, state: state, stream: stream, checkpoint: f.checkpoint}
}

// Read implements io.Reader.
func (r *filesReader) Read(data []byte) (int, error) {
	n, err := r.state.Read(data)
	return n, r.backend.wrapDamage(err)
}

// Close implements io.Closer.
func (r *filesReader) Close() error { return r.stream.Close() }

// filesOf returns the filesReader that the library has wrapped, or nil for a snapshot without files.
func filesOf(state io.ReadCloser) *filesReader {
	if wrapper, ok := state.(hraft.ReadCloserWrapper); ok {
		state = wrapper.WrappedReadCloser()
	}
	files, _ := state.(*filesReader)
	return files
}

// restoreFiles restores the state machine from a snapshot of shared files.
func (f *fsm) restoreFiles(from *filesReader) error {
	machine, ok := f.inner.(replication.FileRestorer)
	if !ok {
		return fmt.Errorf("the snapshot consists of files, but the StateMachine (%T) does not implement replication.FileRestorer", f.inner)
	}
	err := from.checkpoint.Restore(machine, f.stopErr)
	if errors.Is(err, filestore.ErrUnread) {
		return fmt.Errorf("%w: %w", errStateMachine, err)
	}
	return from.backend.wrapDamage(err)
}

// snapshotWriter stores the state of one snapshot, in either version. It must be ended with commit or abort.
type snapshotWriter struct {
	backend *fileBackend
	meta    hraft.SnapshotMeta
	file    *fileWriter // nil until the version is known, and with shared files until commit

	prefix   []byte              // the received part of the prefix of shared files
	receiver *filestore.Receiver // not nil once the prefix is complete
	files    *sharedFiles        // not nil once the shared files are durable
}

// Write stores the next bytes of a state. An error matches filestore.ErrStream if the state is invalid.
func (w *snapshotWriter) Write(data []byte) (n int, err error) {
	switch {
	case len(data) == 0:
		return 0, nil
	case w.receiver != nil:
		return w.receiver.Write(data)
	case w.file == nil && (w.prefix != nil || data[0] == stateVersionFiles):
		return w.writePrefix(data)
	case w.file == nil:
		if w.file, err = w.backend.create(snapshotMagic, w.meta); err != nil {
			return 0, err
		}
	}
	return w.file.Write(data)
}

// writePrefix collects the prefix of shared files, and passes the rest to a new receiver.
func (w *snapshotWriter) writePrefix(data []byte) (int, error) {
	if w.prefix = append(w.prefix, data...); len(w.prefix) < prefixHeaderBytes {
		return len(data), nil
	}
	length, err := prefixLength(w.prefix)
	if err != nil {
		return 0, fmt.Errorf("%w: %w", filestore.ErrStream, err)
	}
	if len(w.prefix) < length {
		return len(data), nil
	}
	rest := w.prefix[length:]
	w.prefix, w.receiver = bytes.Clone(w.prefix[:length]), w.backend.files.NewReceiver()
	n, err := w.receiver.Write(rest)
	return len(data) - len(rest) + n, err
}

// finish makes everything durable except the name of the snapshot file.
func (w *snapshotWriter) finish() (err error) {
	if w.receiver != nil {
		checkpoint, err := w.receiver.Finish()
		if err != nil {
			return err
		}
		w.files = &sharedFiles{prefix: w.prefix, checkpoint: checkpoint}
	}
	if w.files != nil {
		if w.file, err = w.backend.create(snapshotMagicFiles, w.meta); err == nil {
			_, err = w.file.Write(append(bytes.Clone(w.files.prefix), w.files.checkpoint.Manifest().Encode()...))
		}
	} else if w.file == nil {
		err = fmt.Errorf("%w: the state ends after %d bytes", filestore.ErrStream, len(w.prefix))
	}
	if err != nil {
		return err
	}
	return w.file.finish()
}

// commit durably makes it the newest snapshot in the backend. The caller then owns files.
func (w *snapshotWriter) commit() error {
	err := w.finish()
	if err == nil {
		err = w.file.rename()
	}
	if err != nil {
		w.abort()
		return err
	}
	// If the sync fails, the snapshot may be durable nevertheless. Its files stay until the storage is opened again.
	return w.backend.syncNames() // rule: SyncSnapshot, KeepUncertain
}

// abort removes what was written. Whatever it cannot remove is removed when the storage is opened.
func (w *snapshotWriter) abort() {
	if w.file != nil {
		w.file.abort()
	}
	if w.receiver != nil {
		_ = w.receiver.Abort()
	}
	_ = w.files.release()
}

// writeFiles writes a local snapshot as shared files, and returns the number of bytes written. After an error of the
// storage, broken is set.
func (s *sink) writeFiles(prefix []byte, source replication.FileSnapshot, m *fsm) (written int64, err error) {
	files := s.snapshots.backend.files.NewWriter()
	if damage := files.Damage(); damage != nil {
		m.fileDamaged(damage)
	}
	counted := telemetry.CountedFiles{
		Files: files, Created: &m.counters.filesCreated, Kept: &m.counters.filesKept,
		Wrap: func(file io.Writer) io.Writer { return haltingWriter{s, file} },
	}
	if exitErr := m.call("WriteFiles of a Snapshot", func() { err = source.WriteFiles(haltingWriter{s, files.Head()}, counted) }); exitErr != nil {
		err = exitErr
	}
	// A spilled shard writes files of its own. A restore or a shutdown closes them, also during a snapshot.
	if s.broken == nil && files.Err() == nil && (diskspace.IsNoSpace(err) || errors.Is(err, rows.ErrClosed)) {
		s.broken, err = err, nil
	}
	if s.broken != nil || err != nil && files.Err() == nil {
		_ = files.Abort() // the rest is removed when the storage is opened
		return 0, errors.Join(err, s.broken)
	}
	checkpoint, err := files.Finish()
	if err != nil {
		s.broken = s.snapshots.failed(err)
		return 0, s.broken
	}
	s.writer.files = &sharedFiles{prefix: prefix, checkpoint: checkpoint}
	s.meta.Size = s.writer.files.size()
	return files.Written(), nil
}

// haltingWriter fails once the replica is stopping, so that Close need not wait for a large snapshot.
type haltingWriter struct {
	sink *sink
	to   io.Writer
}

// Write implements io.Writer.
func (w haltingWriter) Write(data []byte) (int, error) {
	if w.sink.snapshots.halted.Load() {
		w.sink.broken = errHalted
		return 0, errHalted
	}
	return w.to.Write(data)
}

// prefixHeaderBytes covers a state's version and the length of its members.
const prefixHeaderBytes = 5

// encodePrefix returns the beginning of a snapshot's state.
func encodePrefix(version byte, members *membership) []byte {
	encoded := members.encode()
	return append(binary.LittleEndian.AppendUint32([]byte{version}, uint32(len(encoded))), encoded...)
}

// prefixLength returns the length of the prefix that a state begins with.
func prefixLength(state []byte) (int, error) {
	if len(state) < prefixHeaderBytes {
		return 0, errors.New("truncated snapshot header")
	}
	length := binary.LittleEndian.Uint32(state[1:])
	if state[0] != stateVersion && state[0] != stateVersionFiles || length > membersBytesMax {
		return 0, fmt.Errorf("invalid snapshot header, version %d", state[0])
	}
	return prefixHeaderBytes + int(length), nil
}
