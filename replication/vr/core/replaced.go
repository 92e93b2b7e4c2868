package core

import (
	"errors"
	"fmt"
)

// ErrReplaced matches every ReplacedError.
var ErrReplaced = errors.New("the other replicas have lost committed operations")

// ReplacedError means that the other replicas lack, or have overwritten, operations that this replica has committed. A
// crash cannot cause that. It happens when members start without operations that they acknowledged, from an old copy of
// a directory or because an operator forced them. The replica stops, because following the others would delete what may
// be the last copy of those operations.
type ReplacedError struct {
	// First is the first operation that is known to differ, Last the last one committed here.
	First, Last OpNumber
	// View is the view of the others' log.
	View ViewNumber
}

// Error names the operations, and says what an operator can do.
func (e *ReplacedError) Error() string {
	which := fmt.Sprintf("operation %d was", e.First)
	if e.Last > e.First {
		which = fmt.Sprintf("operations %d to %d were", e.First, e.Last)
	}
	return fmt.Sprintf("%v: %s committed, but the log of view %d is shorter or differs. A member was started from an "+
		"old copy of its directory, or its group was forced. This replica may have the last copy of the lost operations: back up its directory "+
		"first. To discard them and rejoin the group with a new directory: %s", ErrReplaced, which, e.View, NewLife)
}

// Is makes every ReplacedError match ErrReplaced.
func (e *ReplacedError) Is(target error) bool { return target == ErrReplaced }

// failOnConflict stops the replica because another log has a different operation at op. It ignores operations that came
// with a checkpoint: the checkpoint may be of a later view than this replica's, and the logs of the finished views in
// between may differ from it.
func (r *Replica) failOnConflict(op OpNumber, hash Hash, view ViewNumber) {
	switch {
	case op <= r.installedOp:
	case op <= r.commit:
		r.failWith(&ReplacedError{First: op, Last: r.commit, View: view})
	default:
		own, _ := r.log.hashAt(op)
		r.fail("op-number %d has hash %x here and %x in view %d; committed up to %d", op, own, hash, view, r.commit)
	}
}

// failOnShortLog is like failOnConflict, for a log that ends before an operation committed here.
func (r *Replica) failOnShortLog(last, committed OpNumber, view ViewNumber) {
	if committed > r.installedOp {
		r.failWith(&ReplacedError{First: last + 1, Last: committed, View: view})
	}
}
