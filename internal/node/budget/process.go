package budget

import (
	"context"
	"fmt"
	"io/fs"
	"os"
	"path"
	"runtime/debug"
	"runtime/metrics"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/viewline/viewline/internal/base/env"
)

const (
	// The heap may grow by at least gcHeadroom between two collections, within these percentages.
	gcHeadroom                 = 64 << 20
	gcPercentMin, gcPercentMax = 20, 100
	gcPaceInterval             = time.Second
)

// FollowMemory returns a function that returns the process's memory, or 0 if that is unknown. It follows changes until
// ctx ends.
func FollowMemory(ctx context.Context) func() int64 {
	var memory atomic.Int64
	measureMemory(&memory)
	go func() {
		for env.Pause(ctx, MemoryInterval) {
			measureMemory(&memory)
		}
	}()
	return memory.Load
}

// PaceCollector lowers GOGC while the heap is large, until ctx ends. Most of a large heap is the shards' state, which the default
// would double. It is for a process that runs only a node, and does nothing if GOGC is set.
func PaceCollector(ctx context.Context) {
	if os.Getenv("GOGC") != "" {
		return
	}
	heap := []metrics.Sample{{Name: "/gc/heap/live:bytes"}, {Name: "/gc/scan/heap:bytes"}}
	for current := gcPercentMax; env.Sleep(ctx, env.Machine(), gcPaceInterval) == nil; {
		metrics.Read(heap)
		percent := gcPercent(heap[0].Value.Uint64(), heap[1].Value.Uint64())
		if percent != current { // a change stops the world
			current = percent
			debug.SetGCPercent(percent)
		}
	}
}

// gcPercent returns the value of GOGC, in steps of 10. The cost of a collection depends on the memory with pointers, so
// the heap may grow by that much, up to a half. Values and old versions have none.
func gcPercent(liveBytes, pointerBytes uint64) int {
	headroom := max(gcHeadroom, min(pointerBytes, liveBytes/2))
	percent := 100 * headroom / max(liveBytes, gcHeadroom)
	return max(int(percent+5)/10*10, gcPercentMin)
}

// processMemoryLimit returns the machine's memory or the process's cgroup limit, whichever is smaller. It returns 0 if neither
// is known, as on systems other than Linux.
func processMemoryLimit(root fs.FS) int64 {
	var kib int64
	if text, err := fs.ReadFile(root, "proc/meminfo"); err == nil {
		_, _ = fmt.Sscanf(string(text), "MemTotal: %d kB", &kib) // otherwise it stays 0
	}
	minimum := kib << 10
	text, _ := fs.ReadFile(root, "proc/self/cgroup") // if it is missing, there is no cgroup limit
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
		minimum = minLimit(minimum, limit)
	}
	return minimum
}

// cgroupLimit returns the smallest limit of a cgroup and its ancestors, or 0.
func cgroupLimit(root fs.FS, directory, group, file string) (minimum int64) {
	for group = path.Clean("/" + group); ; group = path.Dir(group) {
		text, _ := fs.ReadFile(root, path.Join(directory, group, file)) // a container has only the root's files
		limit, _ := strconv.ParseInt(strings.TrimSpace(string(text)), 10, 64)
		minimum = minLimit(minimum, limit)
		if group == "/" {
			return minimum
		}
	}
}

// minLimit returns the smaller of two limits, where 0 means unlimited.
func minLimit(a, b int64) int64 {
	if a == 0 || b == 0 {
		return max(a, b)
	}
	return min(a, b)
}

// measureMemory reads the process's memory, which may change while it runs.
func measureMemory(into *atomic.Int64) {
	if bytes := processMemoryLimit(os.DirFS("/")); bytes > 0 { // it is unknown while no file can be opened
		into.Store(bytes)
	}
}
