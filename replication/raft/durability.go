package raft

import "fmt"

// Durability determines which crashes a group's log survives. All replicas of a group have the same durability.
//
//	sync      An operation is acknowledged when a majority has synced it to disk. A power loss on all replicas loses
//	          nothing.
//	memory    An operation is acknowledged when a majority has it in memory. Only term and vote are on disk, until Close
//	          writes everything. Up to f replicas may crash at a time.
//
// Unlike Viewstamped Replication, Raft has no async: hashicorp/raft acknowledges an entry once its log store has
// accepted it, and has no protocol for a replica that has lost the tail of its log.
type Durability uint8

// The durabilities. The zero value is DurabilitySync.
const (
	DurabilitySync Durability = iota
	DurabilityMemory
	durabilities
)

// String returns the name for the command line and Status.
func (d Durability) String() string {
	switch d {
	case DurabilitySync:
		return "sync"
	case DurabilityMemory:
		return "memory"
	default:
		return fmt.Sprintf("durability %d", uint8(d))
	}
}

// ParseDurability parses a name as String returns it. Its error is an ErrOptions.
func ParseDurability(name string) (Durability, error) {
	for durability := range durabilities {
		if durability.String() == name {
			return durability, nil
		}
	}
	if name == "async" {
		return 0, fmt.Errorf("%w: durability async is for Viewstamped Replication only; Raft has sync and memory", ErrOptions)
	}
	return 0, fmt.Errorf("%w: durability %q, Raft has sync and memory", ErrOptions, name)
}
