package planwire

import (
	"errors"
	"testing"

	"github.com/stretchr/testify/require"
)

// The texts are those that released nodes send.
func TestCausesInMessages(t *testing.T) {
	for obstacle, learner := range map[string]uint32{
		"replica 12 does not respond to the primary":     12,
		"replica 4 at 10.0.0.1:7001: connection refused": 4,
		"the directory of replica 4 has format 1":        0,
		"replica 4x": 0,
		"":           0,
	} {
		require.Equal(t, learner, obstructingLearner(obstacle), obstacle)
	}
	require.EqualError(t, LearnerError(12, "does not respond"), "replica 12 does not respond")
	require.True(t, NeedsNodeForMajority(errors.New("manage: refused: shard 1 has no healthy majority without a:1")))
	require.False(t, NeedsNodeForMajority(errors.New("manage: refused: there is no node majority")))
	require.False(t, NeedsNodeForMajority(nil))
}
