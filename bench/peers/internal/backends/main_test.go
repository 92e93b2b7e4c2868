//go:build e2e

package backends

import (
	"errors"
	"fmt"
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/replication/vr/storage"
)

const (
	// replicaArgument makes the test binary run a replica.
	replicaArgument = "replica-of-a-test"
	// parentArgument makes it start replicas and wait to be killed.
	parentArgument = "parent-of-a-test"
)

// TestMain runs the role that the first argument selects.
func TestMain(m *testing.M) {
	switch {
	case len(os.Args) > 1 && os.Args[1] == replicaArgument:
		if err := serve(os.Stdin, os.Stdout, testRegistry()); err != nil && !errors.Is(err, ErrParent) {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
	case len(os.Args) > 1 && os.Args[1] == parentArgument:
		beParent()
	default:
		os.Exit(m.Run())
	}
}

// testRegistry has the real backends, and one that does not sync.
func testRegistry() []backend {
	return append(registry(), backend{
		name:   "careless",
		create: func(o openOptions) error { return storage.CreateLog(o.directory, storage.LogBolt) },
		open:   func(o openOptions) (Subject, error) { return openViewstamped(o, storage.DurabilityMemory) },
	})
}

// testRig returns a rig with timeouts that a busy machine does not reach.
func testRig() harness {
	binary, err := os.Executable()
	if err != nil {
		panic(err)
	}
	terms := Terms{ViewChangeTimeout: time.Second, CheckpointBytes: 256 << 10}
	return harness{command: []string{binary, replicaArgument}, terms: terms.WithDefaults()}
}

// requireCleanUp fails a test that leaves a temporary file behind.
func requireCleanUp(t *testing.T) {
	directory := t.TempDir()
	t.Setenv("TMPDIR", directory)
	t.Cleanup(func() {
		left, err := os.ReadDir(directory)
		require.NoError(t, err)
		require.Empty(t, left)
	})
}
