//go:build unix

package proc

import (
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/testing/testutil"
)

func TestOutputOutlivesTheProcess(t *testing.T) {
	command := exec.Command("sh", "-c", "cat; echo first failure >&2; exit 3")
	p, err := Start(command, Options{Log: filepath.Join(t.TempDir(), "log"), Pipes: true})
	require.NoError(t, err)
	_, err = io.WriteString(p.Stdin, "echoed")
	require.NoError(t, err)
	require.NoError(t, p.Stdin.Close())
	require.EqualError(t, p.Wait(), "exit status 3")
	output, err := io.ReadAll(p.Stdout)
	require.NoError(t, err)
	require.Equal(t, "echoed", string(output))
	require.Equal(t, "failure\n", p.LogTail(8))
	require.ErrorIs(t, p.Resume(), os.ErrProcessDone)
	require.NoError(t, p.Close())
}

func TestCloseKillsASuspendedProcess(t *testing.T) {
	p, err := Start(exec.Command("cat"), Options{Pipes: true})
	require.NoError(t, err)
	require.NoError(t, p.Suspend(t.Context()))
	require.True(t, p.Running())
	require.NoError(t, p.Close())
	require.False(t, p.Running())
	require.EqualError(t, p.Wait(), "signal: killed")
	require.NoError(t, p.Close())
}

func TestSuspendGroups(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("only Linux shows whether a process is stopped")
	}
	var pids []int
	for range 2 {
		p, err := Start(exec.Command("cat"), Options{Pipes: true})
		require.NoError(t, err)
		t.Cleanup(func() { require.NoError(t, p.Close()) })
		pids = append(pids, p.Pid())
	}
	for _, want := range []bool{true, false} {
		if want {
			require.NoError(t, SuspendGroups(pids))
		} else {
			require.NoError(t, ResumeGroups(pids))
		}
		for _, pid := range pids {
			testutil.Eventually(t, "the signal's effect", func() bool {
				isStopped, err := stopped(pid)
				return err == nil && isStopped == want
			})
		}
	}
}

func TestStartFails(t *testing.T) {
	_, err := Start(exec.Command(filepath.Join(t.TempDir(), "missing")), Options{Pipes: true})
	require.ErrorIs(t, err, os.ErrNotExist)
}

func TestChildOutlivesTheThreadOfItsCaller(t *testing.T) {
	for range 20 { // the main thread never exits, and the others exit asynchronously
		var p *Process
		started := make(chan error)
		go func() {
			runtime.LockOSThread() // the thread exits with this goroutine
			var err error
			p, err = Start(exec.Command("cat"), Options{Pipes: true})
			started <- err
		}()
		require.NoError(t, <-started)
		require.NoError(t, p.Suspend(t.Context()))
		require.NoError(t, p.Resume())
		require.NoError(t, p.Stdin.Close())
		require.NoError(t, p.Wait())
		require.NoError(t, p.Close())
	}
}
