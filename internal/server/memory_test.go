package server

import (
	"os"
	"runtime/debug"
	"testing"
	"testing/fstest"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/server/config"
)

// MemoryAuto divides half of the memory among the shards. A shard without a configured limit has none.
func TestShardsShareHalfOfTheMemory(t *testing.T) {
	node := &RunningNode{}
	for group := range uint32(4) {
		node.replicas = append(node.replicas, &localReplica{node: node, config: &config.NodeConfig{Group: group, Replica: 1}})
	}
	node.replicas[1].config.Memory, node.replicas[2].config.Memory = config.MemoryAuto, 5<<30
	require.Equal(t, processMemoryLimit(os.DirFS("/"))/6, node.replicas[1].memoryMax())
	require.Equal(t, int64(5<<30), node.replicas[2].memoryMax())
	require.Zero(t, node.replicas[3].memoryMax())
}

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

// TestGoMemoryLimitRequiresShardLimit: a node without one may need all of the machine's memory.
func TestGoMemoryLimitRequiresShardLimit(t *testing.T) {
	t.Setenv("GOMEMLIMIT", "")
	before := debug.SetMemoryLimit(-1)
	defer debug.SetMemoryLimit(before)
	SetGoMemoryLimit([]*config.NodeConfig{{}, {Group: 1}})
	require.Equal(t, before, debug.SetMemoryLimit(-1))
	SetGoMemoryLimit([]*config.NodeConfig{{}, {Group: 1, Memory: config.MemoryAuto}})
	if memory := processMemoryLimit(os.DirFS("/")); memory > 0 {
		require.Equal(t, memory/5*4, debug.SetMemoryLimit(-1))
	}
}

func TestGCPercent(t *testing.T) {
	for liveMiB, want := range map[uint64]int{0: 100, 256: 100, 320: 80, 512: 50, 100_000: 50} {
		require.Equal(t, want, gcPercent(liveMiB<<20), "%d MiB", liveMiB)
	}
}
