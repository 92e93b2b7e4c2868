package vr

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/viewline/viewline/internal/parts/checkpoint/filelink"
	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/replication/internal/telemetry"
	"github.com/viewline/viewline/replication/vr/core"
)

// ErrFileCheckpoint means that a checkpoint consists of a head and files, and the storage, the state machine or the
// called method supports only a single stream.
var ErrFileCheckpoint = errors.New("vr: the checkpoint consists of files")

// FileStorage is a Storage that can store a checkpoint as a head and immutable files, which consecutive checkpoints
// share. It is optional. All storages of package storage implement it; a type that embeds the Storage interface hides it.
//
// While the newest checkpoint has files, OpenCheckpoint returns ErrFileCheckpoint, Load verifies the files too, and
// HoldCheckpoint serves the head and the files as one stream, with Files set in the identity. ReceiveCheckpoint accepts
// such a stream. Errors stop the replica as those of CreateCheckpoint and OpenCheckpoint do.
type FileStorage interface {
	// WriteFileCheckpoint calls write once, and makes what it wrote the newest checkpoint. The files are durable before
	// the checkpoint that lists them. If write fails, the checkpoint is discarded. A wrapper whose inner storage is no
	// FileStorage returns errors.ErrUnsupported without calling write.
	WriteFileCheckpoint(meta core.CheckpointMeta, write func(head io.Writer, files replication.FileWriter) error) error

	// ReadFileCheckpoint calls read with the newest checkpoint, and returns its error. It returns ErrNoCheckpoint unless
	// that checkpoint has files. Reading the head or a file to io.EOF verifies it; damage is an ErrDamaged.
	ReadFileCheckpoint(read func(meta core.CheckpointMeta, head io.Reader, files replication.FileReader) error) error
}

// fileSupport returns the storage and the state machine if both support files. A wrapper of a state machine may return
// the inner machine's FileSnapshot although it cannot restore one.
func (o *Options) fileSupport() (FileStorage, replication.FileRestorer, error) {
	storage, ok := o.Storage.(FileStorage)
	if !ok {
		return nil, nil, fmt.Errorf("%w, but the Storage (%T) does not implement vr.FileStorage", ErrFileCheckpoint, o.Storage)
	}
	machine, ok := o.StateMachine.(replication.FileRestorer)
	if !ok {
		return nil, nil, fmt.Errorf("%w, but the StateMachine (%T) does not implement replication.FileRestorer", ErrFileCheckpoint, o.StateMachine)
	}
	return storage, machine, nil
}

// writeFiles writes a checkpoint of files. It returns false, and has not used the snapshot, if the snapshot, the state
// machine or the storage does not support files.
func (r *Replica) writeFiles(meta core.CheckpointMeta, snapshot replication.Snapshot) (headSize uint64, supported bool, err error) {
	source, ok := snapshot.(replication.FileSnapshot)
	storage, _, unsupported := r.options.fileSupport()
	if !ok || unsupported != nil {
		return 0, false, nil //nolint:nilerr // the caller writes a single stream instead
	}
	var head *throttledWriter
	err = storage.WriteFileCheckpoint(meta, func(to io.Writer, files replication.FileWriter) error {
		r.logFileDamage(files)
		head = r.newWriteThrottle().wrap(to)
		return source.WriteFiles(head, telemetry.CountedFiles{
			Files: files, Created: &r.counters.filesCreated, Kept: &r.counters.filesKept,
			Wrap: func(file io.Writer) io.Writer { return head.wrap(file) },
		})
	})
	if head == nil {
		return 0, !errors.Is(err, errors.ErrUnsupported), err
	}
	return head.size, true, err
}

// scrubber is a FileWriter that has verified some files of the last checkpoint.
type scrubber interface{ Damage() error }

// logFileDamage reports the files that the storage has found damaged at the start of a checkpoint, which replaces them.
func (r *Replica) logFileDamage(files replication.FileWriter) {
	if scrubbed, ok := files.(scrubber); ok && scrubbed.Damage() != nil {
		r.counters.damages.Add(1)
		r.options.Logger.Error("a file of the checkpoint is damaged; it is written again", "group", r.options.Group, "replica", r.options.Self,
			"error", scrubbed.Damage())
	}
}

// restoreFiles is restore for a checkpoint of files.
func (r *Replica) restoreFiles(want core.CheckpointMeta) error {
	storage, machine, err := r.options.fileSupport()
	if err != nil {
		return err
	}
	return storage.ReadFileCheckpoint(func(meta core.CheckpointMeta, head io.Reader, files replication.FileReader) error {
		return r.restoreFrom(want, meta, head, func(head io.Reader) error {
			return machine.RestoreFiles(head, cancellableFiles{ctx: r.background, files: files})
		})
	})
}

// cancellableFiles aborts a long RestoreFiles when the replica closes.
type cancellableFiles struct {
	ctx   context.Context
	files replication.FileReader
}

func (f cancellableFiles) Open(id replication.FileID) (io.ReadCloser, error) {
	file, err := f.files.Open(id)
	if err != nil {
		return nil, err
	}
	return struct {
		io.Reader
		io.Closer
	}{cancellableReader{ctx: f.ctx, reader: file}, file}, nil
}

// LinkTo implements filelink.Reader.
func (f cancellableFiles) LinkTo(id replication.FileID, path string) error {
	if err := f.ctx.Err(); err != nil {
		return err
	}
	return filelink.Extract(f.files, id, path)
}
