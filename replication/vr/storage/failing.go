package storage

import (
	"errors"
	"fmt"
	"io"
	"sync"
	"syscall"

	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/replication/vr"
	"github.com/viewline/viewline/replication/vr/core"
)

var _ vr.Storage = (*Failing)(nil)

// ErrInjected is the error of a Failing storage's injected faults.
var ErrInjected = errors.New("storage: injected fault")

// Call is the kind of call that a Fault affects.
type Call uint8

// The calls.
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
	callKinds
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

// ofCheckpoint reports whether the call writes a checkpoint.
func (c Call) ofCheckpoint() bool {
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
	// Torn: the call takes effect (when writing or reading a checkpoint, half of it) and returns an error
	// nevertheless, like an fsync whose data has reached the disk.
	Torn bool
	// Err is the error that the disk returns, such as syscall.EIO; nil: none. Every injected error also matches
	// ErrInjected.
	Err error
}

// Failing adds faults to a storage. Calls without a fault go to the inner storage.
type Failing struct {
	inner vr.Storage

	mu     sync.Mutex // guards what follows
	faults []Fault
	counts [callKinds]int
	full   bool
	tight  bool
	struck int
}

// NewFailing returns a storage with the given faults.
func NewFailing(inner vr.Storage, faults ...Fault) *Failing {
	return &Failing{inner: inner, faults: append([]Fault(nil), faults...)}
}

// Fail adds a fault; its Nth counts from the calls made so far.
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

// Fill makes the disk full, or not full any more: while it is full, calls that need space fail with ENOSPC.
func (f *Failing) Fill(full bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.full = full
}

// Struck returns how many calls have failed by a fault.
func (f *Failing) Struck() int {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.struck
}

// strike counts a call and returns its error, and whether it takes effect nevertheless.
func (f *Failing) strike(call Call) (failure error, torn bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.counts[call]++
	for _, fault := range f.faults {
		if fault.Call == call && fault.Nth == f.counts[call] {
			f.struck++
			return injected(call, fault.Err), fault.Torn
		}
	}
	if f.full && call.needsSpace() {
		f.struck++
		return injected(call, syscall.ENOSPC), false
	}
	return nil, false
}

// injected returns an ErrInjected that includes the error that a Disk would have returned.
func injected(call Call, err error) error {
	switch {
	case err == nil:
		return ErrInjected
	case call.ofCheckpoint():
		err = noSpace(err)
	}
	return fmt.Errorf("%w: %w", ErrInjected, err)
}

// perform makes a call with its fault, if it has one.
func (f *Failing) perform(call Call, effect func() error) error {
	failure, torn := f.strike(call)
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
	if failure, _ := f.strike(CallCreateCheckpoint); failure != nil {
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
	if failure, _ := f.strike(CallOpenCheckpoint); failure != nil {
		return core.CheckpointMeta{}, nil, failure
	}
	meta, body, err := f.inner.OpenCheckpoint()
	if err != nil {
		return meta, nil, err
	}
	return meta, &failingReader{ReadCloser: body, failing: f}, nil
}

// HoldCheckpoint calls the inner storage.
func (f *Failing) HoldCheckpoint() (vr.HeldCheckpoint, error) {
	if failure, _ := f.strike(CallHoldCheckpoint); failure != nil {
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
	if failure, _ := f.strike(CallReceiveCheckpoint); failure != nil {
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
func (f *Failing) Durability() Durability { return f.inner.Durability() }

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
	failure, torn := w.failing.strike(CallCheckpointWrite)
	switch {
	case torn:
		n, err := w.CheckpointWriter.Write(data[:len(data)/2])
		return n, errors.Join(failure, err)
	case failure != nil:
		return 0, failure
	}
	return w.CheckpointWriter.Write(data)
}

func (w *failingWriter) Commit() error {
	return w.failing.perform(CallCheckpointCommit, w.CheckpointWriter.Commit)
}

type failingReader struct {
	io.ReadCloser
	failing *Failing
}

func (r *failingReader) Read(data []byte) (int, error) {
	failure, torn := r.failing.strike(CallCheckpointRead)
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
	if failure, _ := h.failing.strike(CallChunkRead); failure != nil {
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

// Room asks the inner storage, unless Tighten was called.
func (f *Failing) Room(bytes int) error {
	f.mu.Lock()
	tight := f.tight
	f.mu.Unlock()
	if tight {
		return fmt.Errorf("%w: %w", vr.ErrDiskFull, ErrInjected)
	}
	if inner, ok := f.inner.(vr.SpaceChecker); ok {
		return inner.Room(bytes)
	}
	return nil
}

// Tighten makes Room report a full disk, until it is called again with false. Writes still succeed.
func (f *Failing) Tighten(tight bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.tight = tight
}
