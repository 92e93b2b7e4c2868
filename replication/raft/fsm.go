package raft

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"sync/atomic"

	hraft "github.com/hashicorp/raft"

	"github.com/viewline/viewline/replication"
)

// stateVersion is the first byte of a snapshot's state. After it come the members, preceded by their length as 4
// bytes in little-endian order, and then the state machine's own bytes.
const stateVersion = 2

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
	fail     func(error)
	// stopErr returns an error once the replica is stopping. Nothing is applied after that, so that Close need not wait
	// for slow operations.
	stopErr func() error
	// requestSnapshot is called when enough has been applied for a snapshot.
	requestSnapshot             func()
	every, bytes                uint64
	failed                      atomic.Pointer[error]
	applied                     atomic.Uint64 // all entries up to this index that the library passes to an FSM have been applied
	operationsSince, bytesSince uint64        // applied since the last snapshot; used by the library's goroutine only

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
func (m *fsm) halt(err error) error {
	m.failed.CompareAndSwap(nil, &err)
	m.fail(err)
	return err
}

// haltReason returns why nothing more is applied, or nil.
func (m *fsm) haltReason() error {
	if cause := m.failed.Load(); cause != nil {
		return *cause
	}
	return m.stopErr()
}

// Apply applies one entry.
func (m *fsm) Apply(log *hraft.Log) any { return m.ApplyBatch([]*hraft.Log{log})[0] }

// ApplyBatch applies committed entries, in runs of consecutive commands.
func (m *fsm) ApplyBatch(logs []*hraft.Log) []any {
	results := make([]any, len(logs))
	for begin := 0; begin < len(logs); {
		end := begin + 1
		if isCommand(logs[begin]) {
			for end < len(logs) && isCommand(logs[end]) && logs[end].Index == logs[end-1].Index+1 {
				end++
			}
			m.applyOperations(logs[begin:end], results[begin:end])
		} else {
			results[begin] = m.applyOther(logs[begin])
		}
		begin = end
	}
	if len(logs) > 0 && m.haltReason() == nil {
		storeMax(&m.applied, logs[len(logs)-1].Index)
	}
	if m.operationsSince >= m.every || m.bytesSince >= m.bytes {
		m.operationsSince, m.bytesSince = 0, 0
		m.requestSnapshot()
	}
	return results
}

// isCommand reports whether the entry is an operation that was logged in the term in which it was proposed.
func isCommand(log *hraft.Log) bool {
	return log.Type == hraft.LogCommand && proposedInTerm(log) && log.Extensions[0] == extensionOperation
}

// applyOther applies an entry that is not an operation, or that has no effect.
func (m *fsm) applyOther(log *hraft.Log) any {
	switch {
	case log.Type == hraft.LogConfiguration:
		if configuration, err := decodeConfiguration(log.Data); err == nil {
			m.applyConfiguration(configuration)
		}
		return nil
	case log.Type != hraft.LogCommand:
		return nil
	case m.haltReason() != nil:
		return applyResult{failed: m.haltReason()}
	case proposedInTerm(log) && log.Extensions[0] == extensionMembers:
		return m.applyEpoch(log)
	default:
		return applyResult{stale: true}
	}
}

// applyConfiguration records a committed configuration. The first one of a log lists the group's first members.
func (m *fsm) applyConfiguration(configuration hraft.Configuration) {
	m.configuration.Store(&configuration)
	if !m.members.Load().known() {
		m.members.Store(membershipFromConfiguration(configuration))
	}
	m.changed()
}

// applyEpoch starts an epoch if it is the next one. The decision is the same on every replica.
func (m *fsm) applyEpoch(log *hraft.Log) any {
	next, err := decodeMembership(log.Data)
	if err != nil || next.Epoch != m.members.Load().Epoch+1 {
		return applyResult{stale: true}
	}
	next.index, next.term = log.Index, log.Term
	m.members.Store(next)
	m.counters.epochsEntered.Add(1)
	m.changed()
	return applyResult{began: true}
}

// applyOperations applies consecutive operations in one call to the state machine.
func (m *fsm) applyOperations(logs []*hraft.Log, results []any) {
	if err := m.haltReason(); err != nil {
		for i := range results {
			results[i] = applyResult{failed: err}
		}
		return
	}
	operations := make([][]byte, len(logs))
	for i, log := range logs {
		operations[i] = log.Data
		m.bytesSince += uint64(len(log.Data))
	}
	m.operationsSince += uint64(len(logs))
	var values [][]byte
	err := m.call("Apply", func() { values = m.inner.Apply(replication.OpNumber(logs[0].Index), operations) })
	if err == nil && len(values) != len(operations) {
		err = m.halt(fmt.Errorf("%w: %d results for %d operations", errStateMachine, len(values), len(operations)))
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
	m.counters.operationsApplied.Add(uint64(len(logs)))
}

// Snapshot captures the state.
func (m *fsm) Snapshot() (hraft.FSMSnapshot, error) {
	if err := m.haltReason(); err != nil {
		return nil, err
	}
	m.counters.checkpointsBegun.Add(1)
	var inner replication.Snapshot
	var err error
	if exitErr := m.call("Snapshot", func() { inner, err = m.inner.Snapshot() }); exitErr != nil {
		return nil, exitErr
	}
	if err != nil {
		return nil, m.halt(fmt.Errorf("%w: snapshot: %w", errStateMachine, err))
	}
	if inner == nil {
		return nil, m.halt(fmt.Errorf("%w: Snapshot returned neither a snapshot nor an error", errStateMachine))
	}
	m.operationsSince, m.bytesSince = 0, 0
	return &fsmSnapshot{machine: m, inner: inner, members: m.members.Load()}, nil
}

// fsmSnapshot implements hraft.FSMSnapshot.
type fsmSnapshot struct {
	machine *fsm
	inner   replication.Snapshot
	members *membership
}

// Persist writes the state. An error of the state machine stops the replica; an error of the disk is handled by the
// snapshot store.
func (c *fsmSnapshot) Persist(to hraft.SnapshotSink) error {
	members := c.members.encode()
	head := binary.LittleEndian.AppendUint32([]byte{stateVersion}, uint32(len(members)))
	_, err := to.Write(append(head, members...))
	if err == nil {
		if exitErr := c.machine.call("WriteTo of a Snapshot", func() { _, err = c.inner.WriteTo(to) }); exitErr != nil {
			return errors.Join(exitErr, to.Cancel())
		}
	}
	k, ours := to.(*sink)
	switch {
	case err == nil:
		if err = to.Close(); err == nil && ours {
			c.machine.counters.checkpoints.Add(1)
			c.machine.counters.checkpointBytes.Add(uint64(k.meta.Size))
		}
		return err
	case ours && k.broken == nil:
		err = c.machine.halt(fmt.Errorf("%w: write the state: %w", errStateMachine, err))
	}
	return errors.Join(err, to.Cancel())
}

// Release releases the state.
func (c *fsmSnapshot) Release() { _ = c.machine.call("Release of a Snapshot", c.inner.Release) } // an error has stopped the replica already

// Restore replaces the state. After an error the state machine is unusable.
func (m *fsm) Restore(from io.ReadCloser) (err error) {
	if err := m.haltReason(); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, from.Close()) }()
	members, err := readMembers(from)
	if err != nil {
		return m.halt(fmt.Errorf("%w: %w", ErrDamaged, err))
	}
	if exitErr := m.call("Restore", func() { err = m.inner.Restore(abortableReader{from, m.stopErr}) }); exitErr != nil {
		return exitErr
	}
	if ended := m.stopErr(); ended != nil {
		return ended // the state is incomplete, and no longer needed
	}
	if err != nil {
		return m.halt(fmt.Errorf("raft: restore the state: %w", err))
	}
	// The checksums are verified only when the stream has been read to its end.
	if rest, err := io.Copy(io.Discard, from); err != nil {
		return m.halt(fmt.Errorf("raft: restore the state: %w", err))
	} else if rest > 0 {
		return m.halt(fmt.Errorf("%w: Restore left %d bytes of the snapshot unread", errStateMachine, rest))
	}
	m.members.Store(members)
	index, configuration := m.restoring()
	m.configuration.Store(configuration)
	storeMax(&m.applied, index)
	m.changed()
	return nil
}

// readMembers reads the beginning of a snapshot's state.
func readMembers(from io.Reader) (*membership, error) {
	var head [5]byte
	if _, err := io.ReadFull(from, head[:]); err != nil {
		return nil, fmt.Errorf("read the snapshot's header: %w", err)
	}
	length := binary.LittleEndian.Uint32(head[1:])
	if head[0] != stateVersion || length > membersBytesMax {
		return nil, fmt.Errorf("invalid snapshot header, version %d", head[0])
	}
	data := make([]byte, length)
	if _, err := io.ReadFull(from, data); err != nil {
		return nil, fmt.Errorf("read the snapshot's membership: %w", err)
	}
	return decodeMembership(data)
}

// call runs a state machine method on its own goroutine. A method that calls runtime.Goexit, as t.FailNow and testify's
// require do, would otherwise kill one of the library's goroutines and hang the replica. Instead, the replica stops
// with an error that names the method.
func (m *fsm) call(name string, function func()) error {
	returned, finished := false, make(chan struct{})
	go func() {
		defer close(finished)
		function()
		returned = true
	}()
	<-finished
	if returned {
		return nil
	}
	return m.halt(fmt.Errorf("%w: %s did not return: it ended its goroutine, as t.FailNow does", errStateMachine, name))
}

// abortableReader feeds a snapshot to Restore, and fails once the replica is stopping.
type abortableReader struct {
	io.Reader
	stopErr func() error
}

// Read implements io.Reader.
func (u abortableReader) Read(data []byte) (int, error) {
	if err := u.stopErr(); err != nil {
		return 0, err
	}
	return u.Reader.Read(data)
}
