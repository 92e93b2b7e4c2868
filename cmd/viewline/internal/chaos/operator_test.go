//go:build e2e

package chaos

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/verify/process"
)

const testTimeout = 30 * time.Second

func node(replica uint32) process.Node { return process.Node{Group: 1, Replica: replica} }

// runWithScript returns a run whose viewline binary is a shell script; $D is the script's directory.
func runWithScript(t *testing.T, script string) *run {
	t.Helper()
	directory := t.TempDir()
	binary := filepath.Join(directory, "viewline")
	require.NoError(t, os.WriteFile(binary, fmt.Appendf(nil, "#!/bin/sh\nD=%s\n%s\n", directory, script), 0o700))
	return &run{
		options: Options{Binary: binary, Replicas: 3}, network: &network{},
		cluster: &process.Cluster{}, target: &process.Cluster{},
	}
}

func TestMemberCommandIsRetriedUntilApplied(t *testing.T) {
	r := runWithScript(t, `
case "$1 $2" in
"member list")
	if [ -f $D/3 ]; then echo '[{"replica":2,"epoch":1},{"replica":4,"epoch":1,"address":"b:1"}]'; else echo '[{"replica":1},{"replica":2}]'; fi ;;
"member replace")
	if [ "$4 $5 $6" != "coordinator 1 b:1" ]; then echo "what? $*" >&2; exit 1; fi
	if [ ! -f $D/1 ]; then touch $D/1; echo "not yet" >&2; exit 2; fi
	if [ ! -f $D/2 ]; then touch $D/2; exit 0; fi # and nothing to be seen of it
	touch $D/3; echo "unknown" >&2; exit 6 ;;
esac`)
	wanted := func(members []member) bool { return has(members, 4) && !has(members, 1) }
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()
	times, err := r.changeMembers(ctx, 0, wanted, "replace", "1", "b:1")
	require.NoError(t, err)
	require.Equal(t, 3, times, "refused, not seen, unknown and seen")
}

func TestMemberChangeTimesOut(t *testing.T) { synctest.Test(t, testMemberChangeTimesOut) }

func testMemberChangeTimesOut(t *testing.T) {
	r := runWithScript(t, `if [ "$2" = list ]; then echo '[]'; else exit 3; fi`)
	ctx, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	_, err := r.changeMembers(ctx, 1, func([]member) bool { return false }, "remove", "1")
	require.ErrorIs(t, err, context.DeadlineExceeded)
}

func TestSetUpChecksTheReplicaID(t *testing.T) {
	r := runWithScript(t, `echo '{"replica":5,"node":"'$D'/node.toml"}'`)
	file, err := r.setUp(t.Context(), node(5), "a:1")
	require.NoError(t, err)
	require.Equal(t, filepath.Join(filepath.Dir(r.options.Binary), "node.toml"), file)
	_, err = r.setUp(t.Context(), node(4), "a:1")
	require.ErrorIs(t, err, ErrMembers)
	r = runWithScript(t, "echo nonsense")
	_, err = r.setUp(t.Context(), node(4), "a:1")
	require.ErrorContains(t, err, "nonsense")
}
