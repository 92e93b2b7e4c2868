//go:build e2e

package vr_test

import (
	"testing"

	"github.com/viewline/viewline/replication/replicationtest"
)

// TestConformanceOfProcesses runs the cases in which replicas are stopped and killed with signals.
func TestConformanceOfProcesses(t *testing.T) {
	for i, backend := range backends() {
		t.Run(durabilities()[i].String(), func(t *testing.T) { replicationtest.RunProcesses(t, backend) })
	}
}
