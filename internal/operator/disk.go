package operator

import (
	"fmt"
	"slices"
	"strings"
)

// DiskUse describes a replica that has spilled.
type DiskUse struct {
	Bytes uint64
	// The totals since the replica started.
	CacheHits    uint64
	CacheMisses  uint64
	WritesSlowed uint64
}

// DiskUseOf returns nil if the replica is nil, or has not spilled.
func DiskUseOf(r *Replica) *DiskUse {
	if r == nil || r.Counters["spilled"] == 0 {
		return nil
	}
	counters := r.Counters
	return &DiskUse{
		Bytes: counters["disk_bytes"], CacheHits: counters["row_cache_hits"], CacheMisses: counters["row_cache_misses"],
		WritesSlowed: counters["writes_slowed"],
	}
}

// SlowedWritesWarning lists the shards that have slowed writers in the last minute, or returns "".
func SlowedWritesWarning(replicas []Replica) string {
	shards := listShards(replicas, primaryFirst, func(r *Replica) string {
		if r.Counters["writes_slowed_last_minute"] == 0 {
			return ""
		}
		return fmt.Sprintf("limit %d MB", r.Counters["memory_max_bytes"]/1_000_000)
	})
	if shards == "" {
		return ""
	}
	return "Writes were slowed in the last minute, until data had moved from memory to disk: " + shards +
		". If this persists, restart with a higher --memory (memory in node.toml), or use faster disks."
}

// DiskWarning lists the nodes whose disks are too full for the shards that need them, or returns "". Backups count,
// because each may be the next primary.
func DiskWarning(replicas []Replica) string {
	var nodes []string
	for i := range replicas {
		counters := replicas[i].Counters
		limit := counters["memory_max_bytes"]
		needsDisk := counters["spilled"]+counters["spilling"] > 0 || limit > 0 && counters["data_bytes"] >= limit/2
		if needsDisk && counters["can_spill"] > 0 && counters["disk_full"] > 0 {
			nodes = append(nodes, replicas[i].Address)
		}
	}
	if len(nodes) == 0 {
		return ""
	}
	slices.Sort(nodes)
	return "The disk is nearly full at " + strings.Join(slices.Compact(nodes), ", ") +
		"; primaries there refuse to add data beyond their memory. Delete keys, or free disk space."
}
