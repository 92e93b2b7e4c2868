package server

import (
	"fmt"
	"io/fs"
	"os"
	"path"
	"runtime/debug"
	"slices"
	"strconv"
	"strings"

	"github.com/viewline/viewline/internal/server/config"
	"github.com/viewline/viewline/internal/server/datadir"
)

// memoryMax returns the shard's memory limit, with a margin during a restore. The limit is checked against an estimate before each
// commit, so the shard that was backed up may have been slightly above it.
func (r *localReplica) memoryMax() int64 {
	limit := r.configuredMemory()
	if limit > 0 && datadir.IsRestoring(r.config.Data) {
		return max(limit, limit+limit/16+8<<20) // without overflow
	}
	return limit
}

// configuredMemory returns the limit for the replica's shard, or 0 for none. With MemoryAuto all shards of the process share half of
// its memory: Go's collector needs room too, and so do the log, requests and checkpoints.
func (r *localReplica) configuredMemory() int64 {
	if r.config.Memory != config.MemoryAuto {
		return int64(r.config.Memory)
	}
	shards := int64(0)
	for _, other := range r.node.replicas {
		if other.config.Group != config.CoordinatorGroup && !config.IsWitness(other.config) {
			shards++
		}
	}
	return processMemoryLimit(os.DirFS("/")) / 2 / max(shards, 1)
}

// SetGoMemoryLimit makes Go's collector work more when the process uses four fifths of its memory, instead of waiting until
// the heap has doubled. It is for a process that has nothing but a node, and does so only if one of its replicas has a limit:
// others may need more, and would only become slow. The environment variable GOMEMLIMIT goes before it.
func SetGoMemoryLimit(configs []*config.NodeConfig) {
	limited := slices.ContainsFunc(configs, func(c *config.NodeConfig) bool { return c.Memory != 0 })
	if memory := processMemoryLimit(os.DirFS("/")); limited && memory > 0 && os.Getenv("GOMEMLIMIT") == "" {
		debug.SetMemoryLimit(memory / 5 * 4)
	}
}

// processMemoryLimit returns the bytes of memory that this process can have: those of the machine or, if that is less, of its
// container or service. It is 0 where Linux does not say it.
func processMemoryLimit(root fs.FS) int64 {
	var kib int64
	if text, err := fs.ReadFile(root, "proc/meminfo"); err == nil {
		_, _ = fmt.Sscanf(string(text), "MemTotal: %d kB", &kib) // otherwise it stays 0
	}
	least := kib << 10
	text, _ := fs.ReadFile(root, "proc/self/cgroup") // without one there is no such limit
	for line := range strings.Lines(string(text)) {
		limit := int64(0)
		switch fields := strings.SplitN(strings.TrimSpace(line), ":", 3); {
		case len(fields) < 3:
		case fields[1] == "": // version 2
			// Above memory.high (MemoryHigh= of systemd) the kernel throttles the process.
			limit = minLimit(cgroupLimit(root, "sys/fs/cgroup", fields[2], "memory.max"), cgroupLimit(root, "sys/fs/cgroup", fields[2], "memory.high"))
		case fields[1] == "memory":
			limit = cgroupLimit(root, "sys/fs/cgroup/memory", fields[2], "memory.limit_in_bytes")
		}
		least = minLimit(least, limit)
	}
	return least
}

// cgroupLimit returns the smallest limit of a control group and of those around it, or 0.
func cgroupLimit(root fs.FS, directory, group, file string) (least int64) {
	for group = path.Clean("/" + group); ; group = path.Dir(group) {
		text, _ := fs.ReadFile(root, path.Join(directory, group, file)) // in a container, only those at the top are there
		limit, _ := strconv.ParseInt(strings.TrimSpace(string(text)), 10, 64)
		if least = minLimit(least, limit); group == "/" {
			return least
		}
	}
}

// minLimit returns the smaller limit; 0 is none.
func minLimit(a, b int64) int64 {
	if a == 0 || b == 0 {
		return max(a, b)
	}
	return min(a, b)
}
