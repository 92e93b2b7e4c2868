package operator

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// A replica whose disk is full is running, so a restart does not help; the status gives the right advice.
func TestAssessReportsFullDisk(t *testing.T) {
	well := Replica{Group: 1, Replica: 1, Status: "normal", Serving: true, View: 1}
	full := Replica{Group: 1, Replica: 2, Status: "normal", View: 1, Reason: "the disk is full"}
	other := full
	other.Replica = 3
	said := Assess([]Replica{well, full, other})
	require.Equal(t, Down, said.Health)
	require.Contains(t, said.Sentence, "free up disk space on replicas 2 and 3")
	require.NotContains(t, said.Sentence, "start")
	well.Replica, other = 3, well
	said = Assess([]Replica{other, full, well})
	require.Equal(t, Reduced, said.Health)
	require.Contains(t, said.Sentence, "replica 2 is rejecting operations: the disk is full")
}
