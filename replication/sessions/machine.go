package sessions

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"sync"

	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/replication/sessions/internal/table"
)

// Machine is a state machine that executes each request of a session once. It accepts only operations encoded by a
// Client; any other operation has no effect, and is reported as malformed.
type Machine struct {
	inner   replication.StateMachine
	options Options
	execute table.Execute
	table   *table.Table // used only where Apply, Snapshot and Restore run

	mu     sync.Mutex // guards counts
	counts table.Counts
}

var _ replication.StateMachine = (*Machine)(nil)

// New wraps a state machine, which must be in its initial state. Its error is an ErrOptions.
func New(inner replication.StateMachine, options Options) (*Machine, error) {
	if inner == nil {
		return nil, fmt.Errorf("%w: no state machine", ErrOptions)
	}
	if err := options.Validate(); err != nil {
		return nil, err
	}
	if options.Logger == nil {
		options.Logger = slog.New(slog.DiscardHandler)
	}
	return &Machine{
		inner: inner, options: options, table: table.New(options.table()),
		execute: func(first uint64, operations [][]byte) [][]byte {
			return inner.Apply(replication.OpNumber(first), operations)
		},
	}, nil
}

// Apply executes the new requests among the operations, and responds to the others from the table. After a contract
// violation (op-numbers that do not increase, or a wrong number of results from the wrapped machine) this and all later
// calls return no results, which stops the backend.
func (m *Machine) Apply(first replication.OpNumber, operations [][]byte) [][]byte {
	results, err := m.table.Apply(uint64(first), operations, m.execute)
	if err != nil {
		m.options.Logger.Error("client-table failed", "first op", uint64(first), "operations", len(operations), "error", err)
	}
	m.publish()
	return results
}

// publish updates what Counters returns.
func (m *Machine) publish() {
	counts := m.table.Counts()
	m.mu.Lock()
	defer m.mu.Unlock()
	m.counts = counts
}

// Snapshot captures the table and the wrapped machine.
func (m *Machine) Snapshot() (replication.Snapshot, error) {
	inner, err := m.inner.Snapshot()
	if err != nil {
		return nil, err
	}
	return &snapshot{table: m.table.Freeze(), inner: inner}, nil
}

// Restore reads a snapshot to its end. Its own errors are ErrCheckpoint, ErrOtherOptions and those of the reader.
func (m *Machine) Restore(r io.Reader) error {
	buffered := bufio.NewReader(r)
	restored, err := table.Restore(m.options.table(), buffered)
	if err != nil {
		return err
	}
	if err := m.inner.Restore(buffered); err != nil {
		return err
	}
	// The caller cannot see bytes that remain in the buffer.
	switch _, err := buffered.ReadByte(); {
	case err == nil:
		return fmt.Errorf("%w: the state machine left bytes unread", ErrCheckpoint)
	case !errors.Is(err, io.EOF):
		return fmt.Errorf("sessions: restore: %w", err)
	}
	m.table = restored
	m.publish()
	return nil
}

// Counters returns totals since the machine was made or restored, and the current size of the table. It is safe for
// concurrent use.
func (m *Machine) Counters() map[string]uint64 {
	m.mu.Lock()
	counts := m.counts
	m.mu.Unlock()
	return map[string]uint64{
		"requests_executed":          counts.Executed,
		"requests_repeated":          counts.Repeated,
		"requests_refused_dropped":   counts.RefusedDropped,
		"requests_refused_below":     counts.RefusedBelow,
		"requests_refused_above":     counts.RefusedAbove,
		"requests_refused_malformed": counts.RefusedMalformed,
		"sessions_registered":        counts.Registered,
		"sessions_dropped":           counts.SessionsDropped,
		"replies_dropped":            counts.RepliesDropped,
		"sessions":                   counts.Sessions,
		"reply_bytes":                counts.ReplyBytes,
	}
}

// snapshot consists of the table, followed by the wrapped machine's snapshot.
type snapshot struct {
	table *table.Frozen
	inner replication.Snapshot
}

func (s *snapshot) WriteTo(w io.Writer) (int64, error) {
	written, err := s.table.WriteTo(w)
	if err != nil {
		return written, fmt.Errorf("sessions: checkpoint: %w", err)
	}
	rest, err := s.inner.WriteTo(w)
	return written + rest, err
}

func (s *snapshot) Release() { s.inner.Release() }
