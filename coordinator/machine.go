package coordinator

import (
	"fmt"
	"io"

	"github.com/viewline/viewline/coordinator/state"
	"github.com/viewline/viewline/replication"
)

// The results of an operation. They contain nothing else, because every replica must return the same result.
var (
	tookEffect = []byte{1}
	noEffect   = []byte{0}
)

// machine implements replication.StateMachine. The group waits for its methods, so their steps defer no work with
// Runner.Then.
type machine struct{ server *Server }

// Apply executes operations. An invalid or outdated operation has no effect, and its result says so.
func (m machine) Apply(first replication.OpNumber, operations [][]byte) [][]byte {
	s, results := m.server, make([][]byte, len(operations))
	s.run.Step(func() {
		for i, encoded := range operations {
			results[i] = tookEffect
			operation, err := decodeOperation(encoded)
			if err == nil {
				err = s.apply(operation)
			}
			s.options.Trace.CoordinatorApplied(uint64(first)+uint64(i), encoded, err == nil)
			if err != nil {
				results[i] = noEffect
				s.counts.refusedOperations++
				s.options.Logger.Debug("an operation had no effect", "op", uint64(first)+uint64(i), "reason", err)
			}
		}
		s.setState(s.state, first+replication.OpNumber(len(operations))-1)
	})
	return results
}

// setState installs a new or modified state and notifies its dependents.
func (s *Server) setState(changed *state.State, applied replication.OpNumber) {
	s.state, s.applied = changed, applied
	s.oracle.Applied(changed.Mark())
	s.primaries.DropStale(changed.Map())
	s.publish()
}

// Snapshot captures the state. The map is immutable, so nothing is copied.
func (m machine) Snapshot() (_ replication.Snapshot, err error) {
	shot := &snapshot{}
	m.server.run.Step(func() {
		shot.bytes, err = encodeCheckpoint(m.server.state, m.server.applied)
		if err == nil {
			shot.bytes, err = appendLag(shot.bytes, m.server.lag)
		}
	})
	if err != nil {
		return nil, fmt.Errorf("coordinator: snapshot: %w", err)
	}
	return shot, nil
}

// Restore replaces the whole state. Every error, except those of the reader, is an errCheckpoint.
func (m machine) Restore(r io.Reader) error {
	bytes, err := io.ReadAll(io.LimitReader(r, checkpointBytesMax+1))
	if err != nil {
		return fmt.Errorf("coordinator: restore: %w", err)
	}
	if len(bytes) > checkpointBytesMax {
		return fmt.Errorf("%w: more than %d bytes", errCheckpoint, checkpointBytesMax)
	}
	restored, applied, err := decodeCheckpoint(bytes)
	if err != nil {
		return err
	}
	lag, err := decodeLag(bytes)
	if err != nil {
		return err
	}
	m.server.run.Step(func() {
		m.server.lag = lag
		m.server.setState(restored, applied)
	})
	return nil
}

// snapshot is an encoded checkpoint; for most clusters it has a few hundred bytes.
type snapshot struct{ bytes []byte }

// WriteTo writes the checkpoint.
func (s *snapshot) WriteTo(w io.Writer) (int64, error) {
	n, err := w.Write(s.bytes)
	if err == nil && n < len(s.bytes) {
		err = io.ErrShortWrite
	}
	return int64(n), err
}

// Release does nothing: the snapshot holds only memory.
func (s *snapshot) Release() {}
