package budget

import (
	"cmp"
	"math"
	"slices"
	"sync"

	"github.com/viewline/viewline/internal/base/sys/diskspace"
	"github.com/viewline/viewline/internal/parts/rows"
)

// Disk has the claims of a node's shards on its free disk space. The zero value is ready to use.
type Disk struct {
	mu sync.Mutex
	// accounts are by group.
	accounts map[uint32]*DiskAccount
}

// DiskAccount is the part of one open shard.
type DiskAccount struct {
	budget  *Disk
	group   uint32
	measure func() (free, total uint64, known bool)

	// The budget's mutex guards these.
	claimed rows.Claim
	total   uint64 // the size of the disk
	own     rows.DiskState
	others  MemberDisk // the worst among the other members that a commit needs
	// leastSpare is the spare space of the fullest other member, whether or not a commit needs it.
	leastSpare uint64
}

// Open adds a shard, in place of any earlier account of its group. measure is called without a lock, and may block.
func (b *Disk) Open(group uint32, measure func() (free, total uint64, known bool)) *DiskAccount {
	a := &DiskAccount{budget: b, group: group, measure: measure, others: DiskOfQuorum(nil, 0), leastSpare: math.MaxInt64}
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.accounts == nil {
		b.accounts = map[uint32]*DiskAccount{}
	}
	b.accounts[group] = a
	return a
}

// Close gives up the shard's claim.
func (a *DiskAccount) Close() {
	a.budget.mu.Lock()
	defer a.budget.mu.Unlock()
	if a.budget.accounts[a.group] == a {
		delete(a.budget.accounts, a.group)
	}
}

// Claim implements rowfiles.Disk.Claim.
func (a *DiskAccount) Claim(claim rows.Claim) rows.Room {
	free, total, known := a.measure()
	if !known {
		free = math.MaxInt64
	}
	a.budget.mu.Lock()
	defer a.budget.mu.Unlock()
	a.claimed, a.total = claim, total
	claims := a.budget.sum(total)
	own, spilled := diskspace.ThresholdsOf(total, claims, claim.Spilled), diskspace.ThresholdsOf(total, claims, true)
	above := func(threshold uint64) int64 { return int64(free - min(free, threshold)) }
	a.own = DiskStateOf(free > own.Full, above(own.Exhausted))
	spareOfAll := uint64(above(diskspace.ThresholdsOf(total, claims, claim.Spilled || claims.TableBytes > 0).Full))
	return rows.Room{
		Own: a.own, IfSpilled: DiskStateOf(free > spilled.Full, above(spilled.Exhausted)), Others: a.others.State,
		LogFull: free < diskspace.Reserved(total), FreeBytes: above(diskspace.Reserved(total) / 2),
		SpareBytes: above(own.Full), WritableBytes: above(own.Exhausted), OthersWritableBytes: a.others.WritableBytes,
		Crowded: min(spareOfAll, a.leastSpare) <= diskspace.Margin(total),
	}
}

// sum adds up the claims on a disk, which it recognizes by its size. The caller holds the mutex.
func (b *Disk) sum(total uint64) (claims diskspace.Claims) {
	for _, a := range b.accounts {
		if a.total == total {
			claims.CheckpointBytes += uint64(a.claimed.Bytes)
			claims.TableBytes = max(claims.TableBytes, uint64(a.claimed.TableBytes))
		}
	}
	return claims
}

// Unclaimed returns the free space of a disk that new replicas may take.
func (b *Disk) Unclaimed(free, total uint64) uint64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	return free - min(free, diskspace.ThresholdsOf(total, b.sum(total), false).Full)
}

// DiskStateOf classifies the room that a shard has on a disk.
func DiskStateOf(mayGrow bool, writableBytes int64) rows.DiskState {
	switch {
	case writableBytes == 0:
		return rows.DiskExhausted
	case !mayGrow:
		return rows.DiskFull
	}
	return rows.DiskAvailable
}

// Inform tells a shard the state of the other members' disks.
func (b *Disk) Inform(group uint32, others MemberDisk, leastSpare uint64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if a := b.accounts[group]; a != nil {
		a.others = others
		a.leastSpare = leastSpare
	}
}

// StateOf returns the state of the disk for a shard, and the approximate size of the shard's data.
func (b *Disk) StateOf(group uint32) (own rows.DiskState, bytes uint64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if a := b.accounts[group]; a != nil {
		return a.own, uint64(a.claimed.Bytes + a.claimed.TableBytes)
	}
	return rows.NoDisk, 0
}

// MemberDisk is the disk of another member of a shard. Its state is NoDisk if it does not count.
type MemberDisk struct {
	State         rows.DiskState
	WritableBytes int64
}

// DiskOfQuorum returns the worst disk among the needed members that have the most room. It sorts others.
func DiskOfQuorum(others []MemberDisk, needed int) MemberDisk {
	if needed = min(needed, len(others)); needed == 0 {
		return MemberDisk{WritableBytes: math.MaxInt64}
	}
	slices.SortFunc(others, func(a, b MemberDisk) int {
		return cmp.Or(cmp.Compare(a.State, b.State), cmp.Compare(b.WritableBytes, a.WritableBytes))
	})
	return others[needed-1]
}
