package core

import (
	"fmt"
	"slices"
)

// restoreEpoch determines this replica's epoch and view. If the checkpoint belongs to a later epoch than the hard
// state, it became durable just before the restart, and nothing was promised in its epoch yet.
func (r *Replica) restoreEpoch(restored Restored) error {
	r.hardState, r.seedMembers = restored.HardState, r.config.Members
	r.view, r.lastNormalView = r.hardState.View, r.hardState.LastNormalView
	newest := Membership{}
	for _, record := range []EncodedMembership{r.hardState.Membership, restored.Checkpoint.Membership} {
		if record == "" {
			continue
		}
		m, err := record.Decode()
		if err != nil {
			return fmt.Errorf("%w: %w", ErrRestored, err)
		}
		if m.Epoch > newest.Epoch && record != r.hardState.Membership {
			r.view, r.lastNormalView = m.View, m.View
		}
		if m.Epoch > newest.Epoch || newest.Members == nil {
			newest = m
		}
	}
	if newest.Members != nil {
		r.setMembership(newest)
		return nil
	}
	return r.firstMembership()
}

// firstMembership takes the membership from the configuration, which lists the members of epoch 0 or, for a learner,
// the replicas to fetch from.
func (r *Replica) firstMembership() error {
	first := Membership{}
	for _, id := range r.config.Members {
		if !r.config.Joining || id != r.config.Self { // rule: WipedStays (true)
			first.Members = append(first.Members, Member{ID: id, Witness: id == r.config.FirstWitness})
			first.LargestID = id
		}
	}
	r.setMembership(first)
	if r.config.Joining && !r.isMember {
		r.encodedMembership = "" // the members are not known
		if !r.isJoining() {
			return fmt.Errorf("%w: replica %d cannot join %v: a new id must be above all others", ErrConfig, r.config.Self, first.IDs())
		}
	}
	return nil
}

// restoreLog loads the checkpoint and the entries. Entries that contradict the checkpoint or end before it are dropped:
// a checkpoint from another replica replaced them just before the restart.
func (r *Replica) restoreLog(restored Restored) error {
	r.checkpoint = restored.Checkpoint
	entries := restored.Entries
	for i := 1; i < len(entries); i++ {
		if entries[i].Op != entries[i-1].Op+1 {
			return fmt.Errorf("%w: op-number %d follows %d", ErrRestored, entries[i].Op, entries[i-1].Op)
		}
	}
	for i := range entries {
		// A non-member has only committed entries, which may be of any view.
		if e := &entries[i]; e.View > r.lastNormalView && e.Op > restored.HardState.Commit {
			return fmt.Errorf("%w: entry %d is of view %d, above last-normal-view %d", ErrRestored, e.Op, e.View, r.lastNormalView)
		}
	}
	r.log = log{base: r.checkpoint, unstable: r.checkpoint.Op + 1, persisted: r.checkpoint.Op}
	if len(entries) == 0 {
		// A checkpoint from another replica may have become durable just before the restart. The stored log then ends
		// before it, and storage must be told to continue from the checkpoint.
		if r.checkpoint.Op > 0 {
			r.truncateBelow = r.checkpoint.Op + 1
		}
		return nil
	}
	first, last := entries[0], entries[len(entries)-1]
	switch {
	case first.Op > r.checkpoint.Op+1:
		return fmt.Errorf("%w: the log starts at %d, the checkpoint is at %d", ErrRestored, first.Op, r.checkpoint.Op)
	case first.Op == r.checkpoint.Op+1:
		r.log.entries = slices.Clone(entries)
	default:
		// The hash before the first entry is no longer known, so the first entry itself becomes the base, except
		// before operation 1.
		kept := log{base: CheckpointMeta{Op: first.Op, View: first.View, Hash: first.Hash}, entries: slices.Clone(entries[1:])}
		if first.Op == 1 {
			kept = log{entries: slices.Clone(entries)}
		}
		if m, err := r.checkpoint.Membership.Decode(); err == nil && m.Op <= kept.base.Op {
			kept.base.Membership = r.checkpoint.Membership
		}
		hash, ok := kept.hashAt(r.checkpoint.Op)
		if ok && hash != r.checkpoint.Hash && r.checkpoint.Op <= restored.HardState.Commit {
			return fmt.Errorf("%w: op-number %d is committed with hash %x, and has %x in the checkpoint", ErrRestored,
				r.checkpoint.Op, hash, r.checkpoint.Hash)
		}
		if !ok || hash != r.checkpoint.Hash {
			r.log.persisted = last.Op
			r.truncateBelow = r.checkpoint.Op + 1
			return nil
		}
		r.log = kept
	}
	r.log.persisted, r.log.unstable, r.log.bytes = last.Op, last.Op+1, bytesOf(r.log.entries)
	return nil
}

// restart rejoins the group with a log that has every acknowledged operation, which needs no recovery protocol
// (docs/PAPER.md).
func (r *Replica) restart() {
	r.status = StatusNormal
	r.resetTimeout()
	switch {
	case r.view > r.lastNormalView:
		r.becomeViewChange(r.view)
	case r.view > 0 && r.primaryOf(r.view) == r.config.Self:
		// The primary may have sent PREPAREs that it never persisted. In its old view, it could assign their op-numbers
		// to other operations.
		r.becomeViewChange(r.view + 1) // rule: NeverResume
	case r.view == 0:
		// The group has never had a primary, so there is none to wait for.
		r.timeout = r.config.HeartbeatTicks + int(r.config.Rand()%uint64(r.config.HeartbeatTicks))
		if len(r.others) == 0 {
			r.becomeViewChange(1)
		}
	}
}
