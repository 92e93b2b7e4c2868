package operator

import (
	"errors"
	"fmt"
)

// Errors of CompareStates.
var (
	// ErrDiverged: two replicas have different states after the same operations.
	ErrDiverged = errors.New("replicas diverged")
	// ErrNoStateHash: a replica has not reported the hash of its state.
	ErrNoStateHash = errors.New("a state is too large to compare")
)

// CompareStates checks that the replicas of each group in a result of SurveyStates have equal states. An error is a
// Final, unless a replica has not responded or is behind.
func CompareStates(replicas []Replica) error {
	first := map[uint32]Replica{}
	for _, r := range replicas {
		other, met := first[r.Group]
		switch {
		case r.Error != "":
			return errors.New(r.Error)
		case r.Witness: // it has no state
		case r.StateHash == "":
			return Final{fmt.Errorf("%w: replica %d of group %d", ErrNoStateHash, r.Replica, r.Group)}
		case !met:
			first[r.Group] = r
		case other.Applied != r.Applied:
			return fmt.Errorf("replicas of group %d have applied %d and %d operations", r.Group, other.Applied, r.Applied)
		case other.StateHash != r.StateHash:
			return Final{fmt.Errorf("%w: replicas %d and %d of group %d after operation %d",
				ErrDiverged, other.Replica, r.Replica, r.Group, r.Applied)}
		}
	}
	return nil
}
