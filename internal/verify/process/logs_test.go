//go:build e2e

package process_test

import (
	"testing"

	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/internal/verify/process"
)

func TestProcessesWithOtherLogs(t *testing.T) {
	t.Run("bbolt", func(t *testing.T) { testProcesses(t, cluster.BackendVR, "bbolt", "bbolt") })
	t.Run("raft", func(t *testing.T) { testProcesses(t, cluster.BackendRaft, "", "wal") })
}

func startIn(t *testing.T, durability, log string, coordinators int) (*process.Cluster, *cluster.Layout) {
	t.Helper()
	return startOn(t, cluster.BackendVR, durability, log, coordinators)
}
