package vr

import (
	"fmt"

	"github.com/viewline/viewline/replication/vr/core"
)

// Durability says how much of a replica's log a crash may destroy. All replicas of a group use the same mode.
//
//	sync      an operation is acknowledged when f+1 replicas have it on disk: a power failure everywhere loses nothing
//	async     when f+1 have it in memory; disks follow within 100 ms: up to f replicas may crash at a time
//	memory    the same, but it reaches the disk only when the replica stops cleanly
//
// With async and memory, a replica that did not stop cleanly recovers from f+1 others before it participates (VRR 4.3).
// If more than f replicas have lost data at once, the group stays unavailable.
type Durability = core.Durability

// The durability modes. The zero value is DurabilitySync.
const (
	DurabilitySync   = core.DurabilitySync
	DurabilityAsync  = core.DurabilityAsync
	DurabilityMemory = core.DurabilityMemory
)

// ParseDurability parses a name as Durability.String returns it. Its error is an ErrOptions.
func ParseDurability(name string) (Durability, error) {
	for durability := DurabilitySync; durability <= DurabilityMemory; durability++ {
		if durability.String() == name {
			return durability, nil
		}
	}
	return 0, fmt.Errorf("%w: durability %q; use sync, async or memory", ErrOptions, name)
}

// mayLack reports whether the loaded log may lack operations that this replica acknowledged.
func (o Options) mayLack(loaded *Loaded) bool {
	return o.Durability != DurabilitySync && !loaded.Fresh && !loaded.Clean
}
