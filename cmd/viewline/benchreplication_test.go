package main

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// TestReplicaWithoutParent: a replica's process ends if nothing connects to it, and gives the reason.
func TestReplicaWithoutParent(t *testing.T) {
	got := execute(t, "", "bench", "replication", "replica")
	require.Equal(t, ExitServer, got.code)
	require.Contains(t, got.err, "the parent is gone")
}
