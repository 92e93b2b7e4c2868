package vr

import (
	"errors"
	"fmt"

	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/replication/vr/core"
)

// checkDamage logs what a storage has lost, and decides whether the replica may start anyway. It can recover from the
// other members, except in a group of one.
func (r *Replica) checkDamage(loaded *Loaded) error {
	r.counters.forced.Store(uint64(len(loaded.Forced)))
	for _, line := range loaded.Forced {
		r.options.Logger.Warn("this replica was forced to start with incomplete data", "group", r.options.Group, "replica", r.options.Self, "when", line)
	}
	if len(loaded.Damage) == 0 {
		return nil
	}
	r.counters.damages.Add(uint64(len(loaded.Damage)))
	var found error
	for _, damage := range loaded.Damage {
		r.options.Logger.Error("the storage is damaged", "group", r.options.Group, "replica", r.options.Self, "file", damage.File,
			"first", damage.First, "last", damage.Last, "error", damage.Err)
		found = errors.Join(found, damage.Err)
	}
	switch {
	case r.options.RefuseDamage:
		return fmt.Errorf("vr: load: automatic repair is disabled: %w", found)
	case r.options.isAlone(loaded):
		return fmt.Errorf("vr: load: there is no other member to repair it from: %w", found)
	}
	return nil
}

// isAlone reports whether this replica is the only member of the newest epoch that the storage knows.
func (o Options) isAlone(loaded *Loaded) bool {
	alone, epoch := len(o.Members) == 1 && !o.Joining, core.EpochNumber(0)
	for _, record := range []core.EncodedMembership{loaded.HardState.Membership, loaded.Checkpoint.Membership} {
		if m, err := record.Decode(); err == nil && m.Epoch >= epoch {
			alone, epoch = len(m.Members) == 1 && m.Has(core.ReplicaID(o.Self)), m.Epoch
		}
	}
	return alone
}

// reasonToRecover returns the reason that Status gives while the replica recovers.
func (o Options) reasonToRecover(loaded *Loaded) string {
	if len(loaded.Damage) == 0 {
		return fmt.Sprintf("it did not stop cleanly, and with durability %v may have lost acknowledged operations", o.Durability)
	}
	reason := ""
	for i, damage := range loaded.Damage {
		if i > 0 {
			reason += "; "
		}
		reason += fmt.Sprintf("%s is damaged: operations %d to %d are lost here", damage.File, damage.First, damage.Last)
	}
	return reason
}

// recordRecovery logs and counts the end of a recovery.
func (l *eventLoop) recordRecovery(status *core.ReplicaStatus) {
	l.options.Logger.Info("recovered", "group", l.options.Group, "replica", l.options.Self, "view", status.View, "op", status.Op, "reason", l.reason)
	if l.damaged {
		l.counters.repairs.Add(1)
		l.damaged = false
	}
}

// checkpointDamaged handles a checkpoint that was found corrupt while serving a peer. The state is still in memory, so
// a new checkpoint replaces it, and the peer retries later.
func (l *eventLoop) checkpointDamaged(err error) {
	l.counters.damages.Add(1)
	l.options.Logger.Error("the checkpoint is damaged; a new one is written", "group", l.options.Group, "replica", l.options.Self, "error", err)
	l.rewriteCheckpoint = true
}

// reasonFor returns why this replica is recovering or refuses operations, or "".
func (r *Replica) reasonFor(described *replication.Status) string {
	full := r.diskFull.Load()
	switch {
	case described.Protocol == core.StatusRecovering.String():
		return r.reason
	case full != nil && described.Failure == nil:
		return *full
	default:
		return ""
	}
}
