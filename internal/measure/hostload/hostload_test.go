package hostload

import (
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"testing/fstest"
	"time"

	"github.com/stretchr/testify/require"
)

// fakeProc has process 10 with two descendants, a kernel thread, and a process that has just exited.
func fakeProc(t *testing.T) (root string) {
	stat := func(parent, flags, own, children int) *fstest.MapFile {
		line := "1 (a) b) S %d 0 0 0 0 %d 0 0 0 0 %d 0 0 %d" + strings.Repeat(" 0", 35)
		return &fstest.MapFile{Data: fmt.Appendf(nil, line, parent, flags, own, children)}
	}
	root = t.TempDir()
	require.NoError(t, os.CopyFS(root, fstest.MapFS{
		"stat":    {Data: []byte("cpu 500 0 200 150 50 0 50 50 40 0\ncpu0 1 2 3")},
		"1/stat":  stat(0, 0, 100, 0),
		"2/stat":  stat(0, 0x200040, 50, 0),
		"10/stat": stat(1, 0, 100, 100),
		"11/stat": stat(10, 0, 100, 0),
		"12/stat": stat(11, 0, 100, 0),
		"13/root": {},
	}))
	return root
}

func TestOnlyOtherProcessesCount(t *testing.T) {
	sample := read(fakeProc(t), 10)
	require.Equal(t, Usage{Others: 0.25, Stolen: 0.05}, sample.Since(Sample{}))
	require.Zero(t, sample.Since(Sample{Host: Host{total: 990 * tick}}), "the period is too short")
	later := Sample{Host: Host{total: sample.total + periodMin, stolen: sample.stolen}, others: sample.others + 50*tick}
	require.Zero(t, later.Since(sample), "a kernel thread has exited")

	withoutProc := read(filepath.Join(t.TempDir(), "absent"), 10)
	require.Zero(t, withoutProc.Since(Sample{}))
	require.Nil(t, withoutProc.StolenSince(Host{}))
}

func TestProcesses(t *testing.T) {
	processes := readProcesses(fakeProc(t))
	require.Equal(t, Process{Parent: 1, CPU: time.Second, ChildrenCPU: time.Second}, processes[10])
	require.Equal(t, []int{11}, processes.Children(10))
	require.Equal(t, 2*time.Second, processes.TreeCPU(11))
	if runtime.GOOS == "linux" {
		self := ReadProcess(os.Getpid())
		require.Equal(t, os.Getppid(), self.Parent)
		require.NotZero(t, self.ResidentBytes)
	}
}

func TestWarning(t *testing.T) {
	require.Empty(t, Warning(Usage{Others: 0.05, Stolen: 0.04}))
	require.Equal(t, "the machine was busy during the run: other processes used 40 % of its CPU time",
		Warning(Usage{Others: 0.4}))
	require.Equal(t, "the machine was busy during 2 of 3 runs: "+
		"other processes used up to 6 % and the hypervisor stole up to 20 % of its CPU time",
		Warning(Usage{Others: 0.06, Stolen: 0.06}, Usage{}, Usage{Stolen: 0.2}))
}
