//go:build e2e

package main

import (
	"context"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/bench"
	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cmd/viewline/benchmain"
)

// programVariable makes the test binary a benchmark program. Its nodes inherit the variable.
const programVariable = "WORKLOAD_PROGRAM"

func TestMain(m *testing.M) {
	switch os.Getenv(programVariable) {
	case "tickets":
		main()
	case "unlockable":
		benchmain.Main("unlockable", func(o bench.Options) (bench.Workload, error) {
			return unlockable{tickets{o}}, nil
		})
	}
	m.Run()
}

// unlockable rewrites a key that it has read without GetForUpdate.
type unlockable struct{ tickets }

func (u unlockable) Next(int, *rand.Rand) bench.Operation {
	return bench.Operation{Name: "Touch", Update: func(ctx context.Context, tx *clerk.Txn) (int64, error) {
		value, err := tx.Get(ctx, u.key(0))
		if err != nil {
			return 0, err
		}
		return 0, tx.Put(u.key(0), value)
	}}
}

// run runs a program briefly in a directory.
func run(t *testing.T, program, directory string, flags ...string) (string, error) {
	binary, err := os.Executable()
	require.NoError(t, err)
	small := "--theta 1.2 --keys 20 --callers 2 --shards 1 --replicas 1 --repeats 1 --warm-up 0 --duration 1s"
	flags = append(flags, "--deadline", "1m") // a run without a commit is then not void
	command := exec.CommandContext(t.Context(), binary, append(strings.Fields(small), flags...)...)
	command.Dir, command.Env = directory, append(os.Environ(), programVariable+"="+program)
	output, err := command.CombinedOutput()
	return string(output), err
}

func TestComparesAllModes(t *testing.T) {
	directory := t.TempDir()
	output, err := run(t, "tickets", directory)
	require.NoError(t, err, output)
	require.Regexp(t, `\n1.2 +wait-die +\d+ `, output)
	pages, err := filepath.Glob(filepath.Join(directory, "contention-*", "report.html"))
	require.NoError(t, err)
	require.Len(t, pages, 1)
	page, err := os.ReadFile(pages[0])
	require.NoError(t, err)
	require.Contains(t, string(page), "Every run was SERIALIZABLE, 5 of 5")
	require.Contains(t, string(page), "--kind tickets")
}

func TestOmitsLocksThatCannotRunTheWorkload(t *testing.T) {
	output, err := run(t, "unlockable", t.TempDir(), "--duration", "1s")
	require.NoError(t, err, output)
	require.Regexp(t, `\n1.2 +occ +\d+ `, output)
	require.Regexp(t, `no-wait is omitted: .*GetForUpdate.*\n.*wait-die is omitted`, output)
}

func TestRefusesTheFlagsOfBuiltInWorkloads(t *testing.T) {
	for flag, value := range map[string]string{"--reads": "8", "--mix": "list"} {
		output, err := run(t, "tickets", t.TempDir(), flag, value)
		require.Error(t, err)
		require.Contains(t, output, "unknown flag: "+flag)
	}
}
