package raft

import (
	"errors"
	"fmt"
	"io"
	"sync/atomic"

	hraft "github.com/hashicorp/raft"

	"github.com/viewline/viewline/internal/base/env"
	"github.com/viewline/viewline/replication"
)

// The first byte of a snapshot's state is its version. After it come the members, preceded by their length as 4 bytes
// in little-endian order.
const (
	// stateVersion: the state machine's own bytes follow.
	stateVersion = 2
	// stateVersionFiles: the stream of package filestore follows.
	stateVersionFiles = 3
)

// applyResult is the result of a command, for the replica that proposed it.
type applyResult struct {
	value []byte
	// stale: the command was logged in another term than it was proposed in, and so has no effect.
	stale bool
	// failed is set if the command may not have been applied on this replica.
	failed error
	// began: the command started an epoch.
	began bool
}

// fsm adapts a replication.StateMachine to hraft.FSM. If the state machine violates its contract, nothing more is
// applied.
type fsm struct {
	inner    replication.StateMachine
	counters *counters
	worker   worker
	fail     func(error)
	// fileDamaged is called if a snapshot finds a shared file damaged, and writes it again.
	fileDamaged func(error)
	// stopErr returns an error once the replica is stopping. Nothing is applied after that, so that Close need not wait
	// for slow operations.
	stopErr func() error
	// requestSnapshot is called when enough has been applied for a snapshot.
	requestSnapshot             func()
	every, everyMax, bytes      uint64
	snapshotBytes               atomic.Uint64 // of the last local snapshot, without its shared files
	failed                      atomic.Pointer[error]
	applied                     atomic.Uint64 // all entries up to this index that the library passes to an FSM have been applied
	dispatched                  atomic.Uint64 // the last operation passed to the state machine, which may still be applying it
	operationsSince, bytesSince uint64        // applied since the last snapshot; used by the library's goroutine only

	// lastApplied is the last entry that was applied from the log, or nil. progressed is signaled when it changes.
	lastApplied atomic.Pointer[position]
	progressed  chan struct{}

	// members is the membership of the newest applied epoch. changed is called when it changes.
	members atomic.Pointer[membership]
	changed func()
	// configuration is the library's newest committed configuration known to this replica, or nil.
	configuration atomic.Pointer[hraft.Configuration]
	// restoring returns the index and the configuration of the snapshot that is being restored.
	restoring func() (uint64, *hraft.Configuration)
}

var _ hraft.BatchingFSM = (*fsm)(nil)

// halt stops the replica; nothing more is applied.
func (f *fsm) halt(err error) error {
	f.failed.CompareAndSwap(nil, &err)
	f.fail(err)
	return err
}

// haltReason returns why nothing more is applied, or nil.
func (f *fsm) haltReason() error {
	if cause := f.failed.Load(); cause != nil {
		return *cause
	}
	return f.stopErr()
}

// Apply applies one entry.
func (f *fsm) Apply(log *hraft.Log) any { return f.ApplyBatch([]*hraft.Log{log})[0] }

// ApplyBatch applies committed entries, in runs of consecutive commands.
func (f *fsm) ApplyBatch(logs []*hraft.Log) []any {
	results := make([]any, len(logs))
	for begin := 0; begin < len(logs); {
		end := begin + 1
		if isCommand(logs[begin]) {
			for end < len(logs) && isCommand(logs[end]) && logs[end].Index == logs[end-1].Index+1 {
				end++
			}
			f.applyOperations(logs[begin:end], results[begin:end])
		} else {
			results[begin] = f.applyOther(logs[begin])
		}
		begin = end
	}
	if len(logs) > 0 && f.haltReason() == nil {
		last := logs[len(logs)-1]
		storeMax(&f.applied, last.Index)
		f.lastApplied.Store(&position{last.Index, last.Term})
		env.Notify(f.progressed)
	}
	if f.snapshotDue() {
		f.operationsSince, f.bytesSince = 0, 0
		f.requestSnapshot()
	}
	return results
}

// snapshotDue implements the schedule that Options.CheckpointEvery describes.
func (f *fsm) snapshotDue() bool {
	every := f.every
	if f.bytesSince < f.snapshotBytes.Load() {
		every = max(every, f.everyMax)
	}
	return f.operationsSince >= every || f.bytesSince >= f.bytes
}

// isCommand reports whether the entry is an operation that was logged in the term in which it was proposed.
func isCommand(log *hraft.Log) bool {
	return log.Type == hraft.LogCommand && proposedInTerm(log) && log.Extensions[0] == extensionOperation
}

// applyOther applies an entry that is not an operation, or that has no effect.
func (f *fsm) applyOther(log *hraft.Log) any {
	switch {
	case log.Type == hraft.LogConfiguration:
		if configuration, err := decodeConfiguration(log.Data); err == nil {
			f.applyConfiguration(configuration)
		}
		return nil
	case log.Type != hraft.LogCommand:
		return nil
	case f.haltReason() != nil:
		return applyResult{failed: f.haltReason()}
	case proposedInTerm(log) && log.Extensions[0] == extensionMembers:
		return f.applyEpoch(log)
	default:
		return applyResult{stale: true}
	}
}

// applyConfiguration records a committed configuration. The first one of a log lists the group's first members.
func (f *fsm) applyConfiguration(configuration hraft.Configuration) {
	f.configuration.Store(&configuration)
	if !f.members.Load().known() {
		f.members.Store(membershipFromConfiguration(configuration))
	}
	f.changed()
}

// applyEpoch starts an epoch if it is the next one. The decision is the same on every replica.
func (f *fsm) applyEpoch(log *hraft.Log) any {
	next, err := decodeMembership(log.Data)
	if err != nil || next.Epoch != f.members.Load().Epoch+1 {
		return applyResult{stale: true}
	}
	next.index, next.term = log.Index, log.Term
	f.members.Store(next)
	f.counters.epochsEntered.Add(1)
	f.changed()
	return applyResult{began: true}
}

// applyOperations applies consecutive operations in one call to the state machine.
func (f *fsm) applyOperations(logs []*hraft.Log, results []any) {
	if err := f.haltReason(); err != nil {
		for i := range results {
			results[i] = applyResult{failed: err}
		}
		return
	}
	operations := make([][]byte, len(logs))
	for i, log := range logs {
		operations[i] = log.Data
		f.bytesSince += uint64(len(log.Data))
	}
	f.operationsSince += uint64(len(logs))
	f.dispatched.Store(logs[len(logs)-1].Index)
	var values [][]byte
	err := f.call("Apply", func() { values = f.inner.Apply(replication.OpNumber(logs[0].Index), operations) })
	if err == nil && len(values) != len(operations) {
		err = f.halt(fmt.Errorf("%w: %d results for %d operations", errStateMachine, len(values), len(operations)))
	}
	if err != nil {
		for i := range results {
			results[i] = applyResult{failed: err}
		}
		return
	}
	for i, value := range values {
		results[i] = applyResult{value: value}
	}
	f.counters.operationsApplied.Add(uint64(len(logs)))
}

// Snapshot captures the state.
func (f *fsm) Snapshot() (hraft.FSMSnapshot, error) {
	if err := f.haltReason(); err != nil {
		return nil, err
	}
	f.counters.checkpointsBegun.Add(1)
	var inner replication.Snapshot
	var err error
	if exitErr := f.call("Snapshot", func() { inner, err = f.inner.Snapshot() }); exitErr != nil {
		return nil, exitErr
	}
	if err != nil {
		return nil, f.halt(fmt.Errorf("%w: snapshot: %w", errStateMachine, err))
	}
	if inner == nil {
		return nil, f.halt(fmt.Errorf("%w: Snapshot returned neither a snapshot nor an error", errStateMachine))
	}
	f.operationsSince, f.bytesSince = 0, 0
	return &fsmSnapshot{machine: f, inner: inner, members: f.members.Load()}, nil
}

// fsmSnapshot implements hraft.FSMSnapshot.
type fsmSnapshot struct {
	machine *fsm
	inner   replication.Snapshot
	members *membership
}

// Persist writes the state. An error of the state machine stops the replica; an error of the disk is handled by the
// snapshot store.
func (s *fsmSnapshot) Persist(to hraft.SnapshotSink) error {
	m, k := s.machine, to.(*sink) // the library has no other snapshot store
	written, err := s.write(k)
	if err != nil {
		if k.broken == nil {
			err = m.halt(fmt.Errorf("%w: write the state: %w", errStateMachine, err))
		}
		return k.cancel(err)
	}
	if err := k.Close(); err != nil {
		return err
	}
	rewritten := written
	if files := k.writer.files; files != nil {
		rewritten = files.checkpoint.Manifest().Head.Size
	}
	m.snapshotBytes.Store(uint64(rewritten))
	m.counters.checkpoints.Add(1)
	m.counters.checkpointBytes.Add(uint64(written))
	return nil
}

// write returns the number of bytes written. It uses files only if the state machine can restore them: a wrapper may
// return the FileSnapshot of its inner machine.
func (s *fsmSnapshot) write(k *sink) (written int64, err error) {
	source, hasFiles := s.inner.(replication.FileSnapshot)
	if _, restores := s.machine.inner.(replication.FileRestorer); hasFiles && restores {
		return k.writeFiles(encodePrefix(stateVersionFiles, s.members), source, s.machine)
	}
	if _, err := k.Write(encodePrefix(stateVersion, s.members)); err != nil {
		return 0, err
	}
	if exitErr := s.machine.call("WriteTo of a Snapshot", func() { _, err = s.inner.WriteTo(k) }); exitErr != nil {
		return 0, exitErr
	}
	return k.meta.Size, err
}

// Release releases the state.
func (s *fsmSnapshot) Release() { _ = s.machine.call("Release of a Snapshot", s.inner.Release) } // an error has stopped the replica already

// Restore replaces the state. After an error the state machine is unusable.
func (f *fsm) Restore(from io.ReadCloser) (err error) {
	if err := f.haltReason(); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, from.Close()) }()
	files := filesOf(from)
	members, err := readMembers(from, files != nil)
	if err != nil {
		return f.halt(damageUnlessIO(err))
	}
	method, restore := "Restore", func() { err = f.restoreStream(from) }
	if files != nil {
		method, restore = "RestoreFiles", func() { err = f.restoreFiles(files) }
	}
	if exitErr := f.call(method, restore); exitErr != nil {
		return exitErr
	}
	if ended := f.stopErr(); ended != nil {
		return ended // the state is incomplete, and no longer needed
	}
	if err != nil {
		return f.halt(fmt.Errorf("raft: restore the state: %w", err))
	}
	f.members.Store(members)
	index, configuration := f.restoring()
	f.configuration.Store(configuration)
	storeMax(&f.applied, index)
	f.changed()
	return nil
}

// restoreStream restores the state machine from a snapshot without files.
func (f *fsm) restoreStream(from io.Reader) error {
	from = abortableReader{from, f.stopErr}
	if err := f.inner.Restore(from); err != nil {
		return err
	}
	// The checksums are verified only when the stream has been read to its end.
	rest, err := io.Copy(io.Discard, from)
	if err == nil && rest > 0 {
		err = fmt.Errorf("%w: Restore left %d bytes of the snapshot unread", errStateMachine, rest)
	}
	return err
}

// readMembers reads the prefix of a snapshot's state.
func readMembers(from io.Reader, hasFiles bool) (*membership, error) {
	var head [prefixHeaderBytes]byte
	if _, err := io.ReadFull(from, head[:]); err != nil {
		return nil, fmt.Errorf("read the snapshot's header: %w", err)
	}
	length, err := prefixLength(head[:])
	if err != nil {
		return nil, err
	}
	if (head[0] == stateVersionFiles) != hasFiles {
		return nil, errors.New("the snapshot consists of files, and was stored by a release that does not support them")
	}
	data := make([]byte, length-len(head))
	if _, err := io.ReadFull(from, data); err != nil {
		return nil, fmt.Errorf("read the snapshot's membership: %w", err)
	}
	return decodeMembership(data)
}

// call runs a state machine method on another goroutine. A method that calls runtime.Goexit, as t.FailNow and testify's
// require do, would otherwise kill one of the library's goroutines and hang the replica. Instead, the replica stops
// with an error that names the method.
func (f *fsm) call(name string, function func()) error {
	returned, finished := false, make(chan struct{})
	f.worker.start(func() {
		defer close(finished)
		function()
		returned = true
	})
	<-finished
	if returned {
		return nil
	}
	return f.halt(fmt.Errorf("%w: %s did not return: it ended its goroutine, as t.FailNow does", errStateMachine, name))
}

// abortableReader feeds a snapshot to Restore, and fails once the replica is stopping.
type abortableReader struct {
	io.Reader
	stopErr func() error
}

// Read implements io.Reader.
func (r abortableReader) Read(data []byte) (int, error) {
	if err := r.stopErr(); err != nil {
		return 0, err
	}
	return r.Reader.Read(data)
}
