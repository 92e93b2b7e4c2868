package vr

import (
	"errors"
	"fmt"
	"io"

	"github.com/viewline/viewline/internal/parts/checkpoint/repair"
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
		r.offerRepair(loaded, found)
		return fmt.Errorf("vr: load: %w: %w", repair.ErrDisabled, found)
	case r.options.isAlone(loaded):
		return fmt.Errorf("vr: load: there is no other member to repair it from: %w", found)
	}
	return nil
}

// offerRepair lets the caller of a failed Open replace a damaged checkpoint; see package repair.
func (r *Replica) offerRepair(loaded *Loaded, found error) {
	damage, ok := errors.AsType[*repair.Error](found)
	if o := r.options; ok && !o.isAlone(loaded) && !o.isWitness() && o.Durability != DurabilityMemory {
		damage.Store = func(header []byte, chunks replication.ChunkReader) error {
			return storeReplacement(o.Storage, damage, header, chunks)
		}
	}
}

// storeReplacement implements repair.Error.Store.
func storeReplacement(to Storage, damage *repair.Error, header []byte, chunks replication.ChunkReader) error {
	identity, _, err := decodeCheckpointHeader(header)
	if err != nil {
		return err
	}
	if !damage.Accepts(uint64(identity.Meta.Op)) {
		return ErrNoCheckpoint
	}
	receiver, err := to.ReceiveCheckpoint(identity)
	if err != nil {
		return err
	}
	for err == nil {
		var chunk replication.Chunk
		if chunk, err = chunks.Next(); err == nil && chunk.Index >= receiver.Next() {
			err = receiver.Write(chunk)
		}
	}
	if err == io.EOF { //nolint:errorlint // io.EOF itself marks the end; an error that wraps it does not
		return receiver.Commit()
	}
	return errors.Join(err, receiver.Abort())
}

// holdForRepair is holdFor, but also requests a newer checkpoint if this replica's cannot repair another's.
func (r *Replica) holdForRepair(request replication.CheckpointRequest) (*openCheckpoint, error) {
	if _, _, repairs := repair.ParseRequest(request); !repairs {
		return r.holdFor(request)
	}
	h, err := r.holdFor(replication.CheckpointRequest{AtLeast: request.AtLeast})
	if errors.Is(err, ErrNoCheckpoint) {
		_ = r.mailbox.putCheckpoint(make(chan error, 1)) // the other replica asks again
	}
	return h, err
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
