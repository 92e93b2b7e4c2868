// Package faults wraps a vr.Storage, so that tests can make its calls fail.
package faults

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"sync"
	"syscall"

	"github.com/viewline/viewline/internal/base/sys/diskspace"
	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/replication/vr"
	"github.com/viewline/viewline/replication/vr/core"
)

var (
	_ vr.FileStorage  = (*Failing)(nil)
	_ vr.SpaceChecker = (*Failing)(nil)
)

type (
	writeFilesFunc = func(head io.Writer, files replication.FileWriter) error
	readFilesFunc  = func(meta core.CheckpointMeta, head io.Reader, files replication.FileReader) error
)

// ErrInjected is the error of a Failing storage's injected faults.
var ErrInjected = errors.New("storage: injected fault")

// Call is the kind of call that a Fault affects.
type Call uint8

// The calls that can fail.
const (
	CallLoad Call = iota
	CallWrite
	CallCreateCheckpoint
	CallCheckpointWrite
	CallCheckpointCommit
	CallOpenCheckpoint
	CallCheckpointRead
	CallMarkClean
	CallHoldCheckpoint
	CallChunkRead
	CallReceiveCheckpoint
	CallChunkWrite
	CallReceiverCommit
	CallKinds
)

// needsSpace reports whether the call fails when the disk is full.
func (c Call) needsSpace() bool {
	switch c {
	case CallWrite, CallCreateCheckpoint, CallCheckpointWrite, CallCheckpointCommit, CallMarkClean, CallReceiveCheckpoint, CallChunkWrite,
		CallReceiverCommit:
		return true
	default:
		return false
	}
}

// WritesCheckpoint reports whether the call writes a checkpoint.
func (c Call) WritesCheckpoint() bool {
	switch c {
	case CallCreateCheckpoint, CallCheckpointWrite, CallCheckpointCommit, CallReceiveCheckpoint, CallChunkWrite, CallReceiverCommit:
		return true
	default:
		return false
	}
}

// Fault makes one call fail.
type Fault struct {
	Call Call
	// Nth selects the call: the Nth of its kind, counted from 1.
	Nth int
	// Torn makes the call take effect although it returns an error, like a failed fsync whose data reached the disk. A
	// read or write of a checkpoint transfers half of its bytes.
	Torn bool
	// Err is an optional cause, such as syscall.EIO. Every injected error also matches ErrInjected.
	Err error
}

// Failing injects faults into a storage. All other calls pass through to the inner storage.
type Failing struct {
	inner vr.Storage

	mu       sync.Mutex // guards the fields below
	faults   []Fault
	counts   [CallKinds]int
	full     bool
	lowSpace bool
	injected int
}

// NewFailing returns a storage with the given faults.
func NewFailing(inner vr.Storage, faults ...Fault) *Failing {
	return &Failing{inner: inner, faults: append([]Fault(nil), faults...)}
}

// Fail adds a fault. Its Nth is counted from the next call.
func (f *Failing) Fail(fault Fault) {
	f.mu.Lock()
	defer f.mu.Unlock()
	fault.Nth += f.counts[fault.Call]
	f.faults = append(f.faults, fault)
}

// Calls returns how many calls of a kind were made.
func (f *Failing) Calls(call Call) int {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.counts[call]
}

// Fill simulates a full disk: while full is true, calls that need space fail with ENOSPC.
func (f *Failing) Fill(full bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.full = full
}

// Injected returns the number of calls that failed because of an injected fault.
func (f *Failing) Injected() int {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.injected
}

// nextFault counts a call. It returns the error to inject, if any, and whether the call still takes effect.
func (f *Failing) nextFault(call Call) (failure error, torn bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.counts[call]++
	for _, fault := range f.faults {
		if fault.Call == call && fault.Nth == f.counts[call] {
			f.injected++
			return injectedError(call, fault.Err), fault.Torn
		}
	}
	if f.full && call.needsSpace() {
		f.injected++
		return injectedError(call, syscall.ENOSPC), false
	}
	return nil, false
}

// injectedError returns an ErrInjected that wraps the error that a Disk would return.
func injectedError(call Call, err error) error {
	switch {
	case err == nil:
		return ErrInjected
	case call.WritesCheckpoint() && diskspace.IsNoSpace(err):
		err = fmt.Errorf("%w: %w", vr.ErrNoSpace, err)
	}
	return fmt.Errorf("%w: %w", ErrInjected, err)
}

// perform calls effect, unless a fault prevents it.
func (f *Failing) perform(call Call, effect func() error) error {
	failure, torn := f.nextFault(call)
	if failure != nil && !torn {
		return failure
	}
	return errors.Join(failure, effect())
}

// Load calls the inner storage.
func (f *Failing) Load() (vr.Loaded, error) {
	var loaded vr.Loaded
	err := f.perform(CallLoad, func() (err error) {
		loaded, err = f.inner.Load()
		return err
	})
	return loaded, err
}

// Write calls the inner storage.
func (f *Failing) Write(batch vr.Batch) error {
	return f.perform(CallWrite, func() error { return f.inner.Write(batch) })
}

// CreateCheckpoint calls the inner storage.
func (f *Failing) CreateCheckpoint(meta core.CheckpointMeta) (vr.CheckpointWriter, error) {
	if failure, _ := f.nextFault(CallCreateCheckpoint); failure != nil {
		return nil, failure
	}
	writer, err := f.inner.CreateCheckpoint(meta)
	if err != nil {
		return nil, err
	}
	return &failingWriter{CheckpointWriter: writer, failing: f}, nil
}

// OpenCheckpoint calls the inner storage.
func (f *Failing) OpenCheckpoint() (core.CheckpointMeta, io.ReadCloser, error) {
	if failure, _ := f.nextFault(CallOpenCheckpoint); failure != nil {
		return core.CheckpointMeta{}, nil, failure
	}
	meta, body, err := f.inner.OpenCheckpoint()
	if err != nil {
		return meta, nil, err
	}
	return meta, &failingReader{ReadCloser: body, failing: f}, nil
}

// WriteFileCheckpoint calls the inner storage. It counts as a CallCreateCheckpoint, a CallCheckpointWrite for each write
// to the head or a file, and a CallCheckpointCommit.
func (f *Failing) WriteFileCheckpoint(meta core.CheckpointMeta, write writeFilesFunc) error {
	inner, ok := f.inner.(vr.FileStorage)
	if !ok {
		return f.errNoFiles()
	}
	failure, torn := f.nextFault(CallCreateCheckpoint)
	if failure != nil {
		return failure
	}
	err := inner.WriteFileCheckpoint(meta, func(head io.Writer, files replication.FileWriter) error {
		if err := write(failingOutput{head, f}, failingFileWriter{files, f}); err != nil {
			return err
		}
		if failure, torn = f.nextFault(CallCheckpointCommit); torn {
			return nil
		}
		return failure
	})
	return cmp.Or(err, failure)
}

// ReadFileCheckpoint calls the inner storage. Each read of the head or a file counts as a CallCheckpointRead.
func (f *Failing) ReadFileCheckpoint(read readFilesFunc) error {
	inner, ok := f.inner.(vr.FileStorage)
	if !ok {
		return f.errNoFiles()
	}
	return inner.ReadFileCheckpoint(func(meta core.CheckpointMeta, head io.Reader, files replication.FileReader) error {
		return read(meta, &failingReader{io.NopCloser(head), f}, failingFileReader{files, f})
	})
}

func (f *Failing) errNoFiles() error {
	return fmt.Errorf("%w, but %T does not implement vr.FileStorage: %w", vr.ErrFileCheckpoint, f.inner, errors.ErrUnsupported)
}

// HoldCheckpoint calls the inner storage.
func (f *Failing) HoldCheckpoint() (vr.HeldCheckpoint, error) {
	if failure, _ := f.nextFault(CallHoldCheckpoint); failure != nil {
		return nil, failure
	}
	held, err := f.inner.HoldCheckpoint()
	if err != nil {
		return nil, err
	}
	return &failingHeld{HeldCheckpoint: held, failing: f}, nil
}

// Unfinished calls the inner storage.
func (f *Failing) Unfinished() (vr.CheckpointIdentity, bool) { return f.inner.Unfinished() }

// ReceiveCheckpoint calls the inner storage.
func (f *Failing) ReceiveCheckpoint(identity vr.CheckpointIdentity) (vr.CheckpointReceiver, error) {
	if _, ok := f.inner.(vr.FileStorage); identity.Files && !ok {
		return nil, f.errNoFiles()
	}
	if failure, _ := f.nextFault(CallReceiveCheckpoint); failure != nil {
		return nil, failure
	}
	receiver, err := f.inner.ReceiveCheckpoint(identity)
	if err != nil {
		return nil, err
	}
	return &failingReceiver{CheckpointReceiver: receiver, failing: f}, nil
}

// Claim calls the inner storage.
func (f *Failing) Claim(owner vr.Owner) error { return f.inner.Claim(owner) }

// Durability calls the inner storage.
func (f *Failing) Durability() vr.Durability { return f.inner.Durability() }

// Log calls the inner storage.
func (f *Failing) Log() string { return f.inner.Log() }

// Syncs calls the inner storage.
func (f *Failing) Syncs() uint64 { return f.inner.Syncs() }

// MarkClean calls the inner storage.
func (f *Failing) MarkClean() error { return f.perform(CallMarkClean, f.inner.MarkClean) }

// Close calls the inner storage.
func (f *Failing) Close() error { return f.inner.Close() }

type failingWriter struct {
	vr.CheckpointWriter
	failing *Failing
}

func (w *failingWriter) Write(data []byte) (int, error) {
	return failingOutput{w.CheckpointWriter, w.failing}.Write(data)
}

type failingFileWriter struct {
	replication.FileWriter
	failing *Failing
}

func (w failingFileWriter) Create(write func(io.Writer) error) (replication.FileID, error) {
	return w.FileWriter.Create(func(file io.Writer) error { return write(failingOutput{file, w.failing}) })
}

type failingFileReader struct {
	files   replication.FileReader
	failing *Failing
}

func (r failingFileReader) Open(id replication.FileID) (io.ReadCloser, error) {
	file, err := r.files.Open(id)
	if err != nil {
		return nil, err
	}
	return &failingReader{file, r.failing}, nil
}

// failingOutput receives the state, the head or a file of a checkpoint.
type failingOutput struct {
	writer  io.Writer
	failing *Failing
}

func (o failingOutput) Write(data []byte) (int, error) {
	failure, torn := o.failing.nextFault(CallCheckpointWrite)
	switch {
	case torn:
		n, err := o.writer.Write(data[:len(data)/2])
		return n, errors.Join(failure, err)
	case failure != nil:
		return 0, failure
	}
	return o.writer.Write(data)
}

func (w *failingWriter) Commit() error {
	return w.failing.perform(CallCheckpointCommit, w.CheckpointWriter.Commit)
}

type failingReader struct {
	io.ReadCloser
	failing *Failing
}

func (r *failingReader) Read(data []byte) (int, error) {
	failure, torn := r.failing.nextFault(CallCheckpointRead)
	switch {
	case torn:
		n, err := r.ReadCloser.Read(data[:len(data)/2])
		return n, errors.Join(failure, err)
	case failure != nil:
		return 0, failure
	}
	return r.ReadCloser.Read(data)
}

type failingHeld struct {
	vr.HeldCheckpoint
	failing *Failing
}

func (h *failingHeld) Chunk(index uint64) (replication.Chunk, error) {
	if failure, _ := h.failing.nextFault(CallChunkRead); failure != nil {
		return replication.Chunk{}, failure
	}
	return h.HeldCheckpoint.Chunk(index)
}

type failingReceiver struct {
	vr.CheckpointReceiver
	failing *Failing
}

func (r *failingReceiver) Write(chunk replication.Chunk) error {
	return r.failing.perform(CallChunkWrite, func() error { return r.CheckpointReceiver.Write(chunk) })
}

func (r *failingReceiver) Commit() error {
	return r.failing.perform(CallReceiverCommit, r.CheckpointReceiver.Commit)
}

// Room checks the inner storage's free space, unless SetLowSpace is in effect.
func (f *Failing) Room(bytes int) error {
	f.mu.Lock()
	low := f.lowSpace
	f.mu.Unlock()
	if low {
		return fmt.Errorf("%w: %w", vr.ErrDiskFull, ErrInjected)
	}
	if inner, ok := f.inner.(vr.SpaceChecker); ok {
		return inner.Room(bytes)
	}
	return nil
}

// SetLowSpace makes Room report a full disk while low is true. Writes still succeed.
func (f *Failing) SetLowSpace(low bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.lowSpace = low
}
