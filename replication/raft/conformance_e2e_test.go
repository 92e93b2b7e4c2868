//go:build e2e

package raft_test

import (
	"strings"
	"testing"

	"github.com/viewline/viewline/replication/replicationtest"
)

// TestConformanceOfProcesses runs the cases in which replicas are stopped and killed with signals.
func TestConformanceOfProcesses(t *testing.T) {
	for _, backend := range backends() {
		name := strings.TrimPrefix(backend.Name, "raft, ")
		t.Run(name, func(t *testing.T) { replicationtest.RunProcesses(t, backend) })
	}
}
