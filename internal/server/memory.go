package server

import (
	"fmt"
	"io/fs"
	"math"
	"os"
	"path"
	"runtime/debug"
	"slices"
	"strconv"
	"strings"

	"github.com/viewline/viewline/txn"
)

// Size is a number of bytes. In a file it is a number with a unit, such as "2GiB" or "1.5 GB", or 0; or "auto".
type Size int64

// MemoryAuto is a limit that depends on the machine: see memoryMax.
const MemoryAuto Size = -1

// memoryMin is the smallest limit of a shard's memory, so that there is room for any transaction.
const memoryMin = 2 * txn.TxnBytesMax

type unit struct {
	name  string
	bytes float64
}

// units returns those of Size. For a multiple of several, the first is written.
func units() []unit {
	return []unit{
		{"TiB", 1 << 40}, {"GiB", 1 << 30}, {"MiB", 1 << 20}, {"KiB", 1 << 10}, {"TB", 1e12}, {"GB", 1e9}, {"MB", 1e6}, {"kB", 1e3}, {"B", 1},
	}
}

// String returns the size with the largest unit of which it is a multiple.
func (s Size) String() string {
	if s == MemoryAuto {
		return "auto"
	}
	for _, unit := range units() {
		if s != 0 && s%Size(unit.bytes) == 0 {
			return strconv.FormatInt(int64(s)/int64(unit.bytes), 10) + unit.name
		}
	}
	return "0"
}

// MarshalText implements encoding.TextMarshaler.
func (s Size) MarshalText() ([]byte, error) { return []byte(s.String()), nil }

// UnmarshalTOML implements toml.Unmarshaler. The error is an ErrConfig.
func (s *Size) UnmarshalTOML(value any) error {
	text := strings.TrimSpace(fmt.Sprint(value))
	if text == "0" || text == "" {
		*s = 0
		return nil
	}
	if strings.EqualFold(text, "auto") {
		*s = MemoryAuto
		return nil
	}
	for _, unit := range units() {
		start := len(text) - len(unit.name)
		if start < 0 || !strings.EqualFold(text[start:], unit.name) {
			continue
		}
		number, err := strconv.ParseFloat(strings.TrimSpace(text[:start]), 64)
		if err != nil || math.IsNaN(number) || number < 0 || number*unit.bytes >= math.MaxInt64 {
			break
		}
		*s = Size(number * unit.bytes)
		return nil
	}
	return fmt.Errorf("%w: %.80q is not a size with its unit, such as \"2GiB\"", ErrConfig, text)
}

func validateMemory(memory Size) error {
	if memory != 0 && memory != MemoryAuto && memory < memoryMin {
		return fmt.Errorf("%w: memory is %v, need %v or more, with the unit: \"2GiB\"", ErrConfig, memory, Size(memoryMin))
	}
	return nil
}

// configuredMemory returns the limit for the replica's shard, or 0 for none. With MemoryAuto all shards of the process share half of
// its memory: Go's collector needs room too, and so do the log, requests and checkpoints.
func (r *localReplica) configuredMemory() int64 {
	if r.config.Memory != MemoryAuto {
		return int64(r.config.Memory)
	}
	shards := int64(0)
	for _, other := range r.of.replicas {
		if other.config.Group != CoordinatorGroup && !other.config.isWitness() {
			shards++
		}
	}
	return memoryOf(os.DirFS("/")) / 2 / max(shards, 1)
}

// CollectInTime makes Go's collector work more when the process uses four fifths of its memory, instead of waiting until
// the heap has doubled. It is for a process that has nothing but a node, and does so only if one of its replicas has a limit:
// others may need more, and would only become slow. The environment variable GOMEMLIMIT goes before it.
func CollectInTime(configs []*NodeConfig) {
	limited := slices.ContainsFunc(configs, func(c *NodeConfig) bool { return c.Memory != 0 })
	if memory := memoryOf(os.DirFS("/")); limited && memory > 0 && os.Getenv("GOMEMLIMIT") == "" {
		debug.SetMemoryLimit(memory / 5 * 4)
	}
}

// memoryOf returns the bytes of memory that this process can have: those of the machine or, if that is less, of its
// container or service. It is 0 where Linux does not say it.
func memoryOf(root fs.FS) int64 {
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
			limit = smaller(limitOf(root, "sys/fs/cgroup", fields[2], "memory.max"), limitOf(root, "sys/fs/cgroup", fields[2], "memory.high"))
		case fields[1] == "memory":
			limit = limitOf(root, "sys/fs/cgroup/memory", fields[2], "memory.limit_in_bytes")
		}
		least = smaller(least, limit)
	}
	return least
}

// limitOf returns the smallest limit of a control group and of those around it, or 0.
func limitOf(root fs.FS, directory, group, file string) (least int64) {
	for group = path.Clean("/" + group); ; group = path.Dir(group) {
		text, _ := fs.ReadFile(root, path.Join(directory, group, file)) // in a container, only those at the top are there
		limit, _ := strconv.ParseInt(strings.TrimSpace(string(text)), 10, 64)
		if least = smaller(least, limit); group == "/" {
			return least
		}
	}
}

// smaller returns the smaller limit; 0 is none.
func smaller(a, b int64) int64 {
	if a == 0 || b == 0 {
		return max(a, b)
	}
	return min(a, b)
}
