package group

import (
	"slices"

	"github.com/viewline/viewline/replication/vr/core"
)

// restarted checks that a replica starts from a checkpoint of committed operations.
func (c *checker) restarted(h *host) {
	if c.violation == nil {
		c.installs(h, h.disk.checkpoint)
		c.observe(h)
	}
}

// installs checks that a checkpoint has the committed state of its op-number.
func (c *checker) installs(h *host, from checkpoint) {
	op := from.meta.Op
	if op == 0 {
		return
	}
	if int(op) > len(c.committed) {
		c.s.violated(claimCommitted, "r%d installs checkpoint %d; %d are committed", h.id, op, len(c.committed))
		return
	}
	at := c.committed[op-1]
	if at.state != from.state && !h.witness || at.hash != from.meta.Hash || at.view != from.meta.View {
		c.s.violated(claimState, "r%d installs a checkpoint at %d of view %d and state %x; committed are view %d and state %x",
			h.id, op, from.meta.View, from.state, at.view, at.state)
	}
	if epoch := c.epochAt(op + 1); from.meta.Membership != epoch.record {
		c.s.violated(claimState, "r%d installs a checkpoint at %d with the membership %x of epoch %d", h.id, op, from.meta.Membership, epoch.epoch)
	}
}

// observe compares a replica's status with its previous status in this process, and with its disk.
func (c *checker) observe(h *host) {
	before, now := h.status.Status, &h.status
	was, commit := epochView{now.Epoch, now.View}, now.Commit
	h.replica.Describe(now)
	if failure := h.replica.Failure(); failure != nil && c.s.detectsRollback(h, failure) {
		return
	} else if failure != nil {
		c.s.violated(claimRuns, "r%d has stopped: %v", h.id, failure)
		return
	}
	durable := epochView{epochOf(h.disk.hardState.Membership), h.disk.hardState.View}
	is := epochView{now.Epoch, now.View}
	if is.before(was) || now.Commit < commit || is.before(durable) {
		c.s.violated(claimNumbers, "r%d goes from view %v commit %d to view %v commit %d, with view %v on its disk",
			h.id, was, commit, is, now.Commit, durable)
		return
	}
	if h.primaryChecked = h.primaryChecked && is == was; now.Status < core.StatusStopped && !h.primaryChecked {
		if primary := c.primaries[is]; primary != 0 && primary != now.Primary {
			c.s.violated(claimPrimary, "r%d considers r%d the primary of view %v, but another replica considers it to be r%d", h.id, now.Primary, is, primary)
			return
		}
		c.primaries[is] = now.Primary
		h.primaryChecked = now.Primary != 0
	}
	if now.Status == core.StatusNormal && (before != core.StatusNormal || was != is) {
		c.s.covered.count(EventViewEntered)
	}
	if before == core.StatusViewChange && was.before(is) {
		c.s.covered.count(EventViewAbandoned)
	}
	left := now.Status == core.StatusLeft && before != core.StatusLeft
	c.s.countIf(left, EventLeft)
	c.s.countIf(left && slices.Contains(now.Members, h.id), EventOutlived)
}

func (r epochView) before(other epochView) bool {
	return r.epoch < other.epoch || r.epoch == other.epoch && r.view < other.view
}

// sent checks an outgoing message: only the primary of a view sends the primary's messages, and every promise is
// durable.
func (c *checker) sent(h *host, m *core.Message) {
	if m.From != h.id || m.To == h.id || m.To < 1 || int(m.To) > len(c.s.hosts) {
		c.s.violated(claimReady, "r%d sends %s", h.id, describe(m))
		return
	}
	if h.running() && isParticipation(m.Kind) && h.replica.ProtocolState().Status == core.StatusRecovering {
		c.s.violated(claimNoParticipation, "r%d recovers, and sends %s", h.id, describe(m))
		return
	}
	switch m.Kind {
	case core.KindPrepare, core.KindCommit, core.KindStartView:
		if primary := c.primaryOf(m.Epoch, m.View); primary != h.id {
			c.s.violated(claimPrimary, "r%d sends %s; the primary of that view is r%d", h.id, describe(m), primary)
			return
		}
	case core.KindPrepareOK, core.KindStartViewChange, core.KindDoViewChange, core.KindNewState, core.KindCommitOK,
		core.KindRecoveryResponse, core.KindEpochStarted:
	case core.KindStartEpoch, core.KindGetCommitted, core.KindNewCommitted, core.KindGetState, core.KindProbe, core.KindProbeOK, core.KindRecovery:
		return // they promise nothing
	default:
		c.s.violated(claimReady, "r%d sends %s", h.id, describe(m))
		return
	}
	if !c.s.options.OutcomesOnly {
		c.promised(h, m)
		c.checkSenderIncarnation(h, m)
	}
}

// isParticipation reports whether a kind of message takes part in the protocol of an epoch. The other kinds are
// requests for state, or facts that hold in any epoch.
func isParticipation(kind core.Kind) bool {
	switch kind {
	case core.KindRecovery, core.KindGetState, core.KindStartEpoch, core.KindGetCommitted:
		return false
	default:
		return true
	}
}

// promised compares a message that contains a promise with its sender's disk.
func (c *checker) promised(h *host, m *core.Message) {
	durable := h.disk.promised()
	epoch := epochOf(durable.Membership)
	switch {
	case m.Epoch > epoch:
		c.s.violated(claimPromise, "r%d sends %s of epoch %d with epoch %d on its disk", h.id, describe(m), m.Epoch, epoch)
	case m.Epoch < epoch: // an epoch that it has left
	case m.View > durable.View:
		c.s.violated(claimPromise, "r%d sends %s with view %d on its disk", h.id, describe(m), durable.View)
	case m.Kind == core.KindDoViewChange && m.LastNormalView > durable.LastNormalView:
		c.s.violated(claimPromise, "r%d sends %s with last-normal view %d on its disk", h.id, describe(m), durable.LastNormalView)
	case m.Kind == core.KindPrepareOK && m.View == durable.View && m.Op > h.disk.durableTo():
		c.s.violated(claimPromise, "r%d sends %s with %d on its disk", h.id, describe(m), h.disk.durableTo())
	}
}

// beforeWrite checks a batch before it becomes durable.
func (c *checker) beforeWrite(h *host, b *core.Batch) {
	if c.s.options.OutcomesOnly {
		return
	}
	if state, durable := b.HardState, &h.disk.hardState; state != nil {
		was, is := epochOf(durable.Membership), epochOf(state.Membership)
		fell := is < was || is == was && (state.View < durable.View || state.LastNormalView < durable.LastNormalView)
		if fell || state.Commit < durable.Commit && b.Replace == nil || state.LastNormalView > state.View {
			c.s.violated(claimDurable, "r%d goes from %+v to %+v", h.id, *durable, *state)
			return
		}
	}
	for i := range b.Entries {
		entry := &b.Entries[i]
		at := viewstamp{view: entry.View, op: entry.Op}
		if hash, known := c.viewstamps[at]; known && hash != entry.Hash {
			c.s.violated(claimViewstamp, "r%d writes %d/v%d with operation %d; another operation has that viewstamp",
				h.id, at.op, at.view, operationID(entry.Payload))
			return
		}
		c.viewstamps[at] = entry.Hash
	}
	c.s.countIf(b.Replace != nil, EventRepaired)
	if b.Truncate || b.Replace != nil {
		c.truncates(h, b)
	}
	if b.TruncateBelow > 0 {
		c.s.covered.count(EventLogTruncatedBelow)
	}
}

// truncates checks that a committed entry remains on a quorum when one log drops it. A log may legally drop it: a
// replica that had the entry uncommitted joins a view that began without it, while the next view, which got the entry
// from another replica, has committed it.
func (c *checker) truncates(h *host, b *core.Batch) {
	last, any := h.disk.last()
	if !any || last <= b.TruncateAbove {
		return
	}
	c.s.covered.count(EventLogTruncatedAbove)
	for op := max(b.TruncateAbove, h.disk.checkpoint.meta.Op) + 1; op <= last && int(op) <= len(c.committed); op++ {
		committed := c.committed[op-1].hash
		if !h.disk.holds(op, committed) || contains(b.Entries, op, committed) {
			continue
		}
		group := c.epochAt(op)
		if group.lacks(h) {
			return // an old copy of a disk does not count anyway
		}
		if !c.kept(group, op, committed, h) {
			others := c.holders(group, op, committed, h)
			c.s.violated(claimKept, "r%d removes %d from its log, which is committed and which %d others have", h.id, op, others)
			return
		}
	}
}

// kept reports whether an entry is on a quorum of its group, not counting one replica, or on a quorum of a later group,
// which has taken over all earlier entries.
func (c *checker) kept(group *epochRecord, op core.OpNumber, hash core.Hash, but *host) bool {
	for i := range c.epochs {
		if e := &c.epochs[i]; e.epoch >= group.epoch && c.holders(e, op, hash, but) >= e.quorum() {
			return true
		}
	}
	return false
}

func contains(entries []core.Entry, op core.OpNumber, hash core.Hash) bool {
	if len(entries) == 0 || op < entries[0].Op {
		return false
	}
	at := int(op - entries[0].Op)
	return at < len(entries) && entries[at].Hash == hash
}
