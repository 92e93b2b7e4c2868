package server

import (
	"context"
	"slices"
	"time"

	"github.com/viewline/viewline/internal/admin/operator"
	"github.com/viewline/viewline/internal/base/env"
	"github.com/viewline/viewline/internal/base/sys/diskspace"
	"github.com/viewline/viewline/internal/base/sys/fsutil"
	"github.com/viewline/viewline/internal/node/config"
	"github.com/viewline/viewline/internal/parts/checkpoint/repair"
	"github.com/viewline/viewline/internal/parts/health"
	"github.com/viewline/viewline/replication"
)

const (
	// repairTimeout is how long a member may send nothing.
	repairTimeout = 10 * time.Second
	// repairRounds is how often all members are asked before a group that serves is left to recover the replica.
	repairRounds = 5
	// repairReason is the Status.Reason of a replica that waits for repairCheckpoint.
	repairReason = health.AwaitsCheckpoint + " and its log is intact, so it fetches the checkpoint of another " +
		"replica; keep all directories, and start any replica that is down"
)

// mayRepair reports whether a damaged checkpoint is to be replaced by repairCheckpoint. That finds the other members in
// the shard map, so it cannot serve the coordinator.
func (r *localReplica) mayRepair() bool {
	return r.config.Group != config.CoordinatorGroup && !r.options.RefuseDamage && !r.skipsRepair && r.mayHavePeers()
}

// mayHavePeers reports whether the node is set up for groups of several replicas.
func (r *localReplica) mayHavePeers() bool {
	if r.node.home != nil {
		return r.node.owner.isManaged()
	}
	return len(r.config.Members) > 1 || r.config.Joining
}

// repairOf returns the repair that may cure an error of open, or nil.
func (r *localReplica) repairOf(err error) *repair.Error {
	if !r.mayRepair() {
		return nil
	}
	return repair.Of(err)
}

// repairCheckpoint asks the other members for a checkpoint until it has stored one, the disk fails or ctx ends.
//
// It gives up if there are none, or if the group serves without this replica. A VR replica then recovers from the
// group, and a Raft replica is reported as damaged. Both need a majority, and neither can be taken back. It gives up as
// well if the replacements keep failing.
//
// For a checkpoint that is only unreadable it returns after repairRounds, because the error may have passed.
func (r *localReplica) repairCheckpoint(ctx context.Context, damage *repair.Error) {
	router, err := r.node.router.await(ctx)
	for round := 1; err == nil && ctx.Err() == nil; round++ {
		others, addresses := config.Group{ID: r.config.Group, Cluster: r.config.Cluster}, map[uint32]string{}
		for _, m := range router.Map().Members(r.config.Group) {
			if m.Replica != r.config.Replica && !m.Witness {
				others.Members = append(others.Members, config.GroupMember{Replica: m.Replica, Address: m.Address})
				addresses[m.Replica] = m.Address
			}
		}
		r.transport.Load().Reach(addresses)
		for _, member := range others.Members {
			failure := r.fetchReplacement(ctx, damage, round-1, member.Replica)
			if failure == nil {
				r.repairs++
				r.repairsSinceOpen++
				r.strikes, r.skipsRepair = 0, r.repairsSinceOpen >= strikesMax
				r.options.Logger.Info("the damaged checkpoint has been replaced", "from", member.Replica)
				return
			}
			if round%repairRounds == 1 {
				r.options.Logger.Warn("cannot fetch a checkpoint; retrying", "from", member.Replica, "error", failure)
			}
			if fsutil.IsIOError(failure) && !diskspace.IsNoSpace(failure) {
				return
			}
		}
		if round >= repairRounds && (len(addresses) == 0 || r.serves(ctx, others)) {
			r.skipsRepair = true
			return
		}
		if round >= repairRounds && !isDamaged(damage) {
			return
		}
		env.Pause(ctx, reopenInterval)
	}
}

// serves reports whether a member of a group is a serving primary.
func (r *localReplica) serves(ctx context.Context, group config.Group) bool {
	ctx, cancel := context.WithTimeout(ctx, repairTimeout)
	defer cancel()
	members := operator.Survey(ctx, []config.Group{group}, r.node.dial...)
	return slices.ContainsFunc(members, func(member operator.Replica) bool { return member.Serving })
}

// fetchReplacement fetches and stores the checkpoint of one member.
func (r *localReplica) fetchReplacement(ctx context.Context, damage *repair.Error, attempt int, from uint32) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	idle := time.AfterFunc(repairTimeout, cancel)
	defer idle.Stop()
	header, chunks, err := r.transport.Load().FetchCheckpoint(ctx, from, damage.Request(attempt))
	if err != nil {
		return err
	}
	defer func() { _ = chunks.Close() }() // it was only read
	return damage.Store(header, timedChunks{chunks, idle})
}

// timedChunks runs a timer while it waits for a chunk.
type timedChunks struct {
	replication.ChunkReader
	idle *time.Timer
}

// Next implements replication.ChunkReader.
func (c timedChunks) Next() (replication.Chunk, error) {
	c.idle.Reset(repairTimeout)
	defer c.idle.Stop()
	return c.ChunkReader.Next()
}
