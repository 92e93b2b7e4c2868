//go:build e2e

package blocker

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
)

const (
	directoryVariable = "BLOCKER_TEST_DIRECTORY"
	prefix            = "github.com/viewline/viewline/internal/testing/blocker."
)

func TestMain(m *testing.M) {
	Main()
	m.Run()
}

//go:noinline
func writeFiles(directory string) error {
	return errors.Join(os.WriteFile(filepath.Join(directory, "first"), nil, 0o600),
		os.WriteFile(filepath.Join(directory, "second"), nil, 0o600))
}

func TestACallIsBlockedUntilItIsResumed(t *testing.T) {
	if directory := os.Getenv(directoryVariable); directory != "" { // this is the child
		require.NoError(t, writeFiles(directory))
		return
	}
	binary, err := os.Executable()
	require.NoError(t, err)
	program, err := Load(binary)
	require.NoError(t, err)
	callers := program.Callers(prefix, func(callee string) bool { return callee == "os.WriteFile" })
	require.Contains(t, callers, prefix+"writeFiles")
	require.NotContains(t, callers, prefix+"Load")

	directory, err := filepath.EvalSymlinks(t.TempDir())
	require.NoError(t, err)
	b, blocked := &Blocker{Program: program, Directory: directory}, make(chan Call, 1)
	b.Block(func(call Call) bool {
		if call.File == "second" {
			blocked <- call
		}
		return call.File == "second"
	})
	runtime.LockOSThread() // the child ends with this thread
	defer runtime.UnlockOSThread()
	child := exec.CommandContext(t.Context(), binary, "-test.run", t.Name())
	child.Env = append(os.Environ(), directoryVariable+"="+directory)
	if err = b.Start(child); errors.Is(err, ErrUnavailable) {
		t.Skip(err)
	}
	require.NoError(t, err)
	stack := (<-blocked).Stack
	require.Subset(t, stack, []string{"os.OpenFile", prefix + "writeFiles", prefix + t.Name()})
	require.Less(t, slices.Index(stack, "os.OpenFile"), slices.Index(stack, prefix+"writeFiles"))
	require.FileExists(t, filepath.Join(directory, "first"))
	require.NoFileExists(t, filepath.Join(directory, "second"))
	b.Block(nil)
	require.NoError(t, child.Wait())
	require.FileExists(t, filepath.Join(directory, "second"))
	b.Wait()
}
