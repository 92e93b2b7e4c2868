package operator

import (
	"fmt"
	"slices"
	"strings"

	"github.com/viewline/viewline/internal/parts/health/counters"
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
	if r == nil || !counters.OfShard(r.Counters).Spilled {
		return nil
	}
	shard := counters.OfShard(r.Counters)
	return &DiskUse{
		Bytes: shard.DiskBytes, CacheHits: shard.CacheHits, CacheMisses: shard.CacheMisses, WritesSlowed: shard.WritesSlowed,
	}
}

// SlowedWritesWarning lists the shards that have slowed writers in the last minute, or returns "". A shard that does
// not spill slows them only for its log, whose memory is a part of the machine's, whatever the shard's limit.
func SlowedWritesWarning(replicas []Replica) string {
	advice := "give the machine or container more memory"
	shards := listShards(replicas, primaryFirst, func(r *Replica) string {
		switch shard := counters.OfShard(r.Counters); {
		case !shard.SlowedInLastMinute:
			return ""
		case !shard.Spilled && !shard.Spilling:
			return "full log"
		default:
			advice = "give the machine or container more memory, raise a fixed --memory (memory in node.toml)"
			return fmt.Sprintf("limit %d MB", shard.MemoryMaxBytes/1_000_000)
		}
	})
	if shards == "" {
		return ""
	}
	return "Writes were slowed in the last minute, until data had moved from memory to disk: " + shards +
		". If this persists, " + advice + ", or use faster disks."
}

// groupSizeMin is the size to which a single replica grows by default, once nodes join.
const groupSizeMin = 3

// DiskWarning lists the nodes whose disks are too full for the shards that need them, or returns "". Backups count,
// because each may be the next primary.
func DiskWarning(replicas []Replica) string {
	var nodes []string
	var group uint32
	sizes := map[uint32]int{}
	for i := range replicas {
		sizes[replicas[i].Group]++
		shard := counters.OfShard(replicas[i].Counters)
		limit := shard.MemoryMaxBytes
		mustSpill := shard.Spilled || shard.Spilling || limit > 0 && shard.DataBytes >= limit/2
		if shard.DiskSpareBytes == 0 || mustSpill && shard.CanSpill && shard.DiskFull {
			nodes = append(nodes, replicas[i].Address)
			group = replicas[i].Group
		}
	}
	if len(nodes) == 0 {
		return ""
	}
	slices.Sort(nodes)
	return "The disk is nearly full at " + strings.Join(slices.Compact(nodes), ", ") +
		"; the rest is reserved for checkpoints and deletes, so writes that add data may fail. " +
		"Delete keys, provide more disk space, or add nodes and shards (viewline plan --shards auto): " +
		fmt.Sprintf("a new shard needs %d nodes with room.", max(sizes[group], groupSizeMin))
}
