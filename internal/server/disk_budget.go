package server

import (
	"cmp"
	"math"
	"slices"
	"sync"

	"github.com/viewline/viewline/internal/rows"
	"github.com/viewline/viewline/internal/sys/diskspace"
)

// diskBudget has the claims of a node's shards on its free disk space. It is safe for concurrent use.
type diskBudget struct {
	mu sync.Mutex
	// accounts are by group.
	accounts map[uint32]*diskAccount
}

// diskAccount is the part of one open shard.
type diskAccount struct {
	budget  *diskBudget
	replica *localReplica

	// The budget's mutex guards these.
	claimed rows.Claim
	total   uint64 // the size of the disk
	own     rows.DiskState
	others  memberDisk // the worst among the other members that a commit needs
	// leastSpare is the spare space of the fullest other member, whether or not a commit needs it.
	leastSpare uint64
}

// openDiskAccount adds the replica to the budget until it is closed.
func (r *localReplica) openDiskAccount() *diskAccount {
	b, group := &r.node.disks, r.config.Group
	a := &diskAccount{budget: b, replica: r, others: diskOfQuorum(nil, 0), leastSpare: math.MaxInt64}
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.accounts == nil {
		b.accounts = map[uint32]*diskAccount{}
	}
	b.accounts[group] = a
	r.onClose(func() error {
		b.mu.Lock()
		defer b.mu.Unlock()
		if b.accounts[group] == a {
			delete(b.accounts, group)
		}
		return nil
	})
	return a
}

// claim implements rowfiles.Disk.Claim.
func (a *diskAccount) claim(claim rows.Claim) rows.Room {
	free, total, known := diskspace.Of(a.replica.data.Probable(), a.replica.disk)
	if !known {
		free = math.MaxInt64
	}
	a.budget.mu.Lock()
	defer a.budget.mu.Unlock()
	a.claimed, a.total = claim, total
	claims := a.budget.sum(total)
	own, spilled := diskspace.ThresholdsOf(total, claims, claim.Spilled), diskspace.ThresholdsOf(total, claims, true)
	above := func(threshold uint64) int64 { return int64(free - min(free, threshold)) }
	a.own = diskStateOf(free > own.Full, above(own.Exhausted))
	spareOfAll := uint64(above(diskspace.ThresholdsOf(total, claims, claim.Spilled || claims.TableBytes > 0).Full))
	return rows.Room{
		Own: a.own, IfSpilled: diskStateOf(free > spilled.Full, above(spilled.Exhausted)), Others: a.others.state,
		LogFull: free < diskspace.Reserved(total), FreeBytes: above(diskspace.Reserved(total) / 2),
		SpareBytes: above(own.Full), WritableBytes: above(own.Exhausted), OthersWritableBytes: a.others.writableBytes,
		Crowded: min(spareOfAll, a.leastSpare) <= diskspace.Margin(total),
	}
}

// sum adds up the claims on a disk, which it recognizes by its size. The caller holds the mutex.
func (b *diskBudget) sum(total uint64) (claims diskspace.Claims) {
	for _, a := range b.accounts {
		if a.total == total {
			claims.CheckpointBytes += uint64(a.claimed.Bytes)
			claims.TableBytes = max(claims.TableBytes, uint64(a.claimed.TableBytes))
		}
	}
	return claims
}

// unclaimed returns the free space of a disk that new replicas may take.
func (b *diskBudget) unclaimed(free, total uint64) uint64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	return free - min(free, diskspace.ThresholdsOf(total, b.sum(total), false).Full)
}

func diskStateOf(mayGrow bool, writableBytes int64) rows.DiskState {
	switch {
	case writableBytes == 0:
		return rows.DiskExhausted
	case !mayGrow:
		return rows.DiskFull
	}
	return rows.DiskAvailable
}

// inform tells a shard the state of the other members' disks.
func (b *diskBudget) inform(group uint32, others memberDisk, leastSpare uint64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if a := b.accounts[group]; a != nil {
		a.others = others
		a.leastSpare = leastSpare
	}
}

// stateOf returns the state of the disk for a shard, and the approximate size of the shard's data.
func (b *diskBudget) stateOf(group uint32) (own rows.DiskState, bytes uint64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if a := b.accounts[group]; a != nil {
		return a.own, uint64(a.claimed.Bytes + a.claimed.TableBytes)
	}
	return rows.NoDisk, 0
}

// memberDisk is the disk of another member of a shard. Its state is NoDisk if it does not count.
type memberDisk struct {
	state         rows.DiskState
	writableBytes int64
}

// diskOfQuorum returns the worst disk among the needed members that have the most room. It sorts others.
func diskOfQuorum(others []memberDisk, needed int) memberDisk {
	if needed = min(needed, len(others)); needed == 0 {
		return memberDisk{writableBytes: math.MaxInt64}
	}
	slices.SortFunc(others, func(a, b memberDisk) int {
		return cmp.Or(cmp.Compare(a.state, b.state), cmp.Compare(b.writableBytes, a.writableBytes))
	})
	return others[needed-1]
}
