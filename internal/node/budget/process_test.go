package budget

import (
	"testing"
	"testing/fstest"

	"github.com/stretchr/testify/require"
)

func TestProcessMemoryLimit(t *testing.T) {
	file := func(text string) *fstest.MapFile { return &fstest.MapFile{Data: []byte(text)} }
	machine := file("MemTotal:       8388608 kB\nMemFree:   1 kB\n")
	for name, c := range map[string]struct {
		files fstest.MapFS
		want  int64
	}{
		"not known":     {fstest.MapFS{}, 0},
		"the machine's": {fstest.MapFS{"proc/meminfo": machine, "proc/self/cgroup": file("0::/\n")}, 8 << 30},
		"a container's": {fstest.MapFS{
			"proc/meminfo": machine, "proc/self/cgroup": file("0::/\n"), "sys/fs/cgroup/memory.max": file("1073741824\n"),
		}, 1 << 30},
		"a service's": {fstest.MapFS{
			"proc/meminfo": machine, "proc/self/cgroup": file("0::/system.slice/viewline.service\n"),
			"sys/fs/cgroup/system.slice/viewline.service/memory.max": file("max\n"), "sys/fs/cgroup/system.slice/memory.max": file("2147483648\n"),
		}, 2 << 30},
		"memory.high": {fstest.MapFS{
			"proc/meminfo": machine, "proc/self/cgroup": file("0::/viewline.service\n"),
			"sys/fs/cgroup/viewline.service/memory.max": file("2147483648\n"), "sys/fs/cgroup/viewline.service/memory.high": file("1073741824\n"),
		}, 1 << 30},
		"version 1": {fstest.MapFS{
			"proc/meminfo": machine, "proc/self/cgroup": file("5:cpu:/\n4:memory:/a\n0::/\n"),
			"sys/fs/cgroup/memory/a/memory.limit_in_bytes": file("3221225472\n"), "sys/fs/cgroup/memory/memory.limit_in_bytes": file("9223372036854771712\n"),
		}, 3 << 30},
	} {
		require.Equal(t, c.want, processMemoryLimit(c.files), name)
	}
}

func TestGCPercent(t *testing.T) {
	for heapMiB, want := range map[[2]uint64]int{ // live, and with pointers
		{0, 0}: 100, {64, 500}: 100, {80, 10}: 80, {400, 100}: 30,
		{9000, 100}: 20, {9000, 3600}: 40, {9000, 9000}: 50,
	} {
		require.Equal(t, want, gcPercent(heapMiB[0]<<20, heapMiB[1]<<20), "%d MiB", heapMiB)
	}
}
