package vr

import (
	"fmt"
	"io"

	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/replication/vr/core"
)

// isWitness reports whether this replica has no state machine.
func (o Options) isWitness() bool { return o.Witness != 0 && o.Witness == o.Self }

// firstWitness returns the witness among the group's first members; a joining replica does not know it.
func (o Options) firstWitness() replication.ReplicaID {
	if o.Joining {
		return 0
	}
	return o.Witness
}

// validateState requires a state machine, except for a witness.
func (o Options) validateState() error {
	switch {
	case o.StateMachine == nil && !o.isWitness():
		return fmt.Errorf("%w: no StateMachine", ErrOptions)
	case o.StateMachine != nil && o.isWitness():
		return fmt.Errorf("%w: a witness must not have a StateMachine", ErrOptions)
	}
	return nil
}

// emptyMachine is a witness's state machine. It has no state: a witness's checkpoints only mark positions in the log.
type emptyMachine struct{}

// Apply is never called, since a witness is given no operations to apply.
func (emptyMachine) Apply(replication.OpNumber, [][]byte) [][]byte { return nil }

// Snapshot returns an empty snapshot.
func (emptyMachine) Snapshot() (replication.Snapshot, error) { return emptyMachine{}, nil }

// Restore accepts only an empty state.
func (emptyMachine) Restore(from io.Reader) error {
	if read, err := io.Copy(io.Discard, from); err != nil {
		return err
	} else if read > 0 {
		return fmt.Errorf("a witness's checkpoint has a state of %d bytes", read)
	}
	return nil
}

// WriteTo writes nothing.
func (emptyMachine) WriteTo(io.Writer) (int64, error) { return 0, nil }

// Release does nothing.
func (emptyMachine) Release() {}

// skipApplying lets a witness skip committed entries, since it has nothing to apply.
func (l *eventLoop) skipApplying() {
	if l.options.isWitness() {
		l.dispatched = l.core.Applied()
		l.applied.Store(uint64(l.dispatched))
	}
}

// checkpointOp returns the op-number of a checkpoint taken now: the last dispatched operation or, for a witness, the
// lowest checkpoint of the active members. A witness's checkpoints cost nothing, so it takes one whenever that
// advances.
func (l *eventLoop) checkpointOp() core.OpNumber {
	if !l.options.isWitness() {
		return l.dispatched
	}
	if meta, ok := l.core.WitnessBase(); ok {
		return meta.Op
	}
	return l.checkpointed
}

// adoptPosition is a witness's checkpoint fetch. It needs only the position in the log.
func (r *Replica) adoptPosition(wanted *core.FetchCheckpoint) jobResult {
	job := jobResult{fetched: true, meta: wanted.Meta, from: wanted.From}
	_, job.err = r.writeCheckpoint(wanted.Meta, emptyMachine{})
	return job
}
