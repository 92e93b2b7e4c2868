package hostload

import (
	"fmt"
	"testing"
	"testing/fstest"

	"github.com/stretchr/testify/require"
)

func TestOnlyOtherProcessesCount(t *testing.T) {
	stat := func(parent, flags, own, children int) *fstest.MapFile {
		const line = "1 (a) b) S %d 0 0 0 0 %d 0 0 0 0 %d 0 0 %d 20"
		return &fstest.MapFile{Data: fmt.Appendf(nil, line, parent, flags, own, children)}
	}
	sample := read(fstest.MapFS{
		"stat":    {Data: []byte("cpu 500 0 200 150 50 0 50 50 0 0\ncpu0 1 2 3")},
		"1/stat":  stat(0, 0, 100, 0),
		"2/stat":  stat(0, 0x200040, 50, 0),
		"10/stat": stat(1, 0, 100, 100),
		"11/stat": stat(10, 0, 100, 0),
		"12/stat": stat(11, 0, 100, 0),
		"13/stat": {},
	}, 10)
	require.Equal(t, Usage{Others: 0.25, Stolen: 0.05}, sample.Since(Sample{}))
	require.Zero(t, sample.Since(Sample{total: 990}), "the period is too short")
	later := Sample{total: sample.total + 100, others: sample.others + 50, stolen: sample.stolen}
	require.Zero(t, later.Since(sample), "a kernel thread has exited")
	require.Zero(t, read(fstest.MapFS{}, 10))
}

func TestWarning(t *testing.T) {
	require.Empty(t, Warning(Usage{Others: 0.05, Stolen: 0.04}))
	require.Equal(t, "the machine was busy during the run: other processes used 40 % of its CPU time",
		Warning(Usage{Others: 0.4}))
	require.Equal(t, "the machine was busy during 2 of 3 runs: "+
		"other processes used up to 6 % and the hypervisor stole up to 20 % of its CPU time",
		Warning(Usage{Others: 0.06, Stolen: 0.06}, Usage{}, Usage{Stolen: 0.2}))
}
