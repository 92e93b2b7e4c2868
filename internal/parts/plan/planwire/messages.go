package planwire

import (
	"fmt"
	"strings"

	"github.com/viewline/viewline/internal/parts/plan"
)

// These causes travel only in the text of a message, in all releases. Their wording is part of the protocol.

const learnerPrefix = "replica %d "

// LearnerError returns an obstacle that names a learner as its cause.
func LearnerError(learner uint32, problem string) error {
	return fmt.Errorf(learnerPrefix+"%s", learner, problem)
}

// obstructingLearner returns the learner of a LearnerError, or 0.
func obstructingLearner(obstacle string) (learner uint32) {
	if _, err := fmt.Sscanf(obstacle, learnerPrefix, &learner); err != nil {
		return 0
	}
	return learner
}

// NeedsNodeForMajority reports whether the coordinator has refused a change because a group needs the node's vote.
func NeedsNodeForMajority(refusal error) bool {
	return refusal != nil && strings.Contains(refusal.Error(), plan.NoMajority)
}
