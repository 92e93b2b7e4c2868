//go:build e2e && linux && amd64

package cluster_test

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	"github.com/viewline/viewline/internal/admin/operator"
	"github.com/viewline/viewline/internal/node/datadir"
	"github.com/viewline/viewline/internal/testing/blocker"
	"github.com/viewline/viewline/internal/testing/memnet"
	"github.com/viewline/viewline/internal/testing/testutil"
)

const migratedVariable = "VIEWLINE_TEST_MIGRATED"

// A child process starts all nodes of a released cluster, and is killed before a drawn call on a file. That is repeated
// several times on the same directories, which must then have all their keys.
func TestAMigrationSurvivesKills(t *testing.T) {
	if directory := os.Getenv(migratedVariable); directory != "" {
		network := memnet.New()
		groups, _, _ := startReleased(t, network, directory, false)
		require.NoError(t, operator.AwaitHealthy(within(t), groups, []grpc.DialOption{network.DialOption("")}...))
		os.Exit(0)
	}
	t.Parallel()
	binary, err := os.Executable()
	require.NoError(t, err)
	program, err := blocker.Load(binary)
	require.NoError(t, err)
	for i, c := range [][2]string{
		{"80e8a3a", "raft"},
		{"80e8a3a", "vr-wal"},
		{"9fa2822", "raft"},
		{"9fa2822", "vr-bbolt"},
		{"3b84b0c5", "raft"},
		{"38d56346", "vr-wal"},
	}[:testutil.Size(2, 6)] {
		t.Run(c[0]+"/"+c[1], func(t *testing.T) {
			t.Parallel()
			archive := filepath.Join("testdata", "releases", c[0])
			unpack := func() string {
				directory, err := filepath.EvalSymlinks(filepath.Join(testutil.Unpack(t, archive+".tar.gz"), c[1]))
				require.NoError(t, err)
				return directory
			}
			total := migrateUntil(t, program, unpack(), -1)
			require.Greater(t, total, 100)
			directory, random := unpack(), rand.New(rand.NewPCG(uint64(i), 0))
			kills := testutil.Size(4, 8)
			for n := range kills { // each run may get further, so that the later steps are interrupted too
				call := 1 + random.IntN(total*(n+1)/kills)
				t.Logf("killed at call %d of about %d", migrateUntil(t, program, directory, call), total)
			}
			testReleasedCluster(t, directory, readObjects(t, archive+".json")[c[1]])
			shards, err := filepath.Glob(filepath.Join(directory, "data", "shard-*", "data"))
			require.NoError(t, err)
			require.NotEmpty(t, shards)
			for _, data := range shards {
				require.True(t, isFenced(data) && !datadir.NeedsMigration(data), data)
			}
		})
	}
}

// migrateUntil runs the child until the cluster is healthy, or kills it at a call. It returns the number of calls.
func migrateUntil(t *testing.T, program *blocker.Program, directory string, last int) (calls int) {
	binary, err := os.Executable()
	require.NoError(t, err)
	child := exec.CommandContext(t.Context(), binary, "-test.run", "^TestAMigrationSurvivesKills$")
	child.Env = append(os.Environ(), migratedVariable+"="+filepath.Join(directory, "data"), "VIEWLINE_PORTABLE_IO=1")
	var output bytes.Buffer
	child.Stdout = &output
	reached, ended := make(chan struct{}), make(chan error, 1)
	b := &blocker.Blocker{Program: program, Directory: directory}
	b.Block(func(blocker.Call) bool {
		if calls == last {
			return true
		}
		calls++
		if calls == last {
			close(reached)
		}
		return calls == last
	})
	runtime.LockOSThread() // the child ends with this thread
	defer runtime.UnlockOSThread()
	if err = b.Start(child); errors.Is(err, blocker.ErrUnavailable) {
		t.Skip(err)
	}
	require.NoError(t, err)
	go func() { ended <- child.Wait() }()
	select {
	case <-reached:
		_ = child.Process.Kill() // it may have exited meanwhile
		<-ended
	case err := <-ended:
		require.NoError(t, err, "%s", &output)
	}
	b.Block(nil)
	b.Wait()
	return calls
}
