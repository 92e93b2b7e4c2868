package raft

import (
	"fmt"
	"time"

	hraft "github.com/hashicorp/raft"

	"github.com/viewline/viewline/replication"
)

// firstLeaderPoll is how often a replica that defers to FirstPrimary checks for a leader.
const firstLeaderPoll = 10 * time.Millisecond

// defersToFirstPrimary reports whether the group is new and its FirstPrimary is another replica.
func (r *Replica) defersToFirstPrimary() (bool, error) {
	first := r.options.FirstPrimary
	if first == 0 || first == r.options.Self || r.options.joins() {
		return false, nil
	}
	last, err := r.options.Storage.logs.LastIndex()
	if err != nil {
		return false, fmt.Errorf("raft: read the log: %w", err)
	}
	return last <= 1 && r.options.Storage.snapshots.newest == nil, nil // the first entry is the configuration
}

// firstPrimaryTimeoutFactor multiplies the election timeout of a replica that defers to FirstPrimary. FirstPrimary may
// take two timeouts to start its election, which leaves one for the votes, or for a slow machine.
const firstPrimaryTimeoutFactor = 3

func extendTimeouts(config *hraft.Config) {
	config.HeartbeatTimeout *= firstPrimaryTimeoutFactor
	config.ElectionTimeout *= firstPrimaryTimeoutFactor
}

// awaitFirstLeader waits until there is a leader, and then restores the normal timeouts.
func (r *Replica) awaitFirstLeader() {
	poll := time.NewTicker(firstLeaderPoll)
	defer poll.Stop()
	for {
		select {
		case <-r.stopping:
			return
		case <-poll.C:
		}
		if _, leader := r.raft.LeaderWithID(); leader == "" {
			continue
		}
		config := r.raft.ReloadableConfig()
		config.HeartbeatTimeout, config.ElectionTimeout = r.options.ViewChangeTimeout, r.options.ViewChangeTimeout
		if err := r.raft.ReloadConfig(config); err != nil {
			r.options.Logger.Warn("cannot restore the election timeout", "group", r.options.Group, "replica", r.options.Self, "error", err)
		}
		return
	}
}

// validateFirstPrimary checks that FirstPrimary is a member.
func (o Options) validateFirstPrimary() error {
	for _, member := range append([]replication.ReplicaID{0}, o.Members...) {
		if member == o.FirstPrimary {
			return nil
		}
	}
	return fmt.Errorf("%w: FirstPrimary %d is not among the members %v", ErrOptions, o.FirstPrimary, o.Members)
}
