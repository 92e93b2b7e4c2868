package health

import (
	"cmp"
	"slices"
)

// A node is sick if its process runs, but its work stalls, its disk is slow, or it cannot reach the coordinator.
// Absolute limits cannot tell that from an overload or an outage that affects every node, so a replica that suspects it
// compares itself with the other members. docs/internals/SICK-NODES.md explains the rules.
const (
	// withdrawalBackoff follows a withdrawal that has produced no successor. It doubles with each further one, up to
	// backoffDoublingsMax times.
	withdrawalBackoff   = 60 * second
	backoffDoublingsMax = 4
	// handoverWrites is how many writes a handover waits for. If they take longer than a stall, an election is quicker.
	handoverWrites = 4
)

// Peer is the report of another member.
type Peer struct {
	Replica uint32
	// AskedAt is when the report was requested.
	AskedAt Millis
	// Able is set if it could take part in a commit. Current is set if it had also stored this replica's log, and
	// applied what was committed, so that this replica was not waiting for it.
	Able, Current bool
	Witness       bool
	// Follows is set if it worked in the view of Group.Election.
	Follows bool
	// HasRoom is set if its disk and its memory let its data grow.
	HasRoom              bool
	DiskDelay, ReadDelay Millis
	// Silence is the time since the coordinator's primary last responded to it. Contact is how long that primary had been
	// doing so.
	Silence, Contact Millis
	// WellPeers is the result of Group.WellPeers at that member.
	WellPeers []uint32
}

// Group is what a replica knows about its group.
type Group struct {
	IsCoordinator bool
	Self          uint32
	Members       int
	// Peers are the members that have answered their last poll.
	Peers []Peer
	// Primary is set if the replica has that role, and HandoverFailed if it has tried to hand it over.
	Primary, HandoverFailed bool
	// HasOtherPrimary is set if the peers follow another primary. The replica may not have learned that.
	HasOtherPrimary bool
	// Election is nil unless the replica is a new primary that waits for the decision whether to serve.
	Election *Election
}

// WellPeers returns the peers that have no fault of their disk. A member that cannot reach them learns from this that
// they are not down.
func (g *Group) WellPeers() (replicas []uint32) {
	for _, p := range g.Peers {
		if p.Able && p.DiskDelay < SlowLatency && (p.HasRoom || p.Witness) {
			replicas = append(replicas, p.Replica)
		}
	}
	return replicas
}

// Condition is the decision for a replica. The zero value means that it works as usual.
type Condition struct {
	// Cause and Problem are those of a sickness, as for Replica.Problem.
	Cause   Cause
	Problem string
	// Hung is set if the disk has not responded for so long that it may never do so.
	Hung bool
	// Successor is the replica to which a primary must hand over, or 0.
	Successor uint32
	// Declines is set if the primary of Group.Election must not begin to serve yet.
	Declines bool
	// Withdrawn is set if the replica must exchange no messages with its group, which then continues as it does after a
	// partition. Unlike a handover, that needs no disk.
	Withdrawn bool
	// Refuses is set if it must send clients to other members: it has withdrawn, or may have been deposed.
	Refuses bool
}

// Assessor decides whether one replica gives way to others. The zero value is ready.
type Assessor struct {
	// wellAt is when the replica last had no suspicion, and roomAt when it last had room.
	wellAt, roomAt Millis
	withdrawn      bool
	withdrawnAt    Millis
	// failures counts the consecutive withdrawals that have produced no successor. The last has ended at failedAt.
	failures int
	failedAt Millis
}

// Assess returns the condition of the replica. It must be called regularly. group matters only if own is Suspicious.
func (a *Assessor) Assess(now Millis, own Vitals, group Group) Condition {
	if !own.Full {
		a.roomAt = now
	}
	if !own.Suspicious() {
		a.wellAt, a.withdrawn = now, false
		return Condition{}
	}
	if !group.Primary { // its requests end only when it has caught up with its successor
		own.Waited = 0
	}
	polled := group.Peers
	group.Peers = filter(polled, func(p Peer) bool { return p.AskedAt > a.wellAt })
	c := &comparison{Vitals: own, Group: group, polled: polled, now: now, roomAt: a.roomAt, withdrawn: a.withdrawn}
	cause, successor, canElect := c.diagnose()
	condition := Condition{Cause: cause, Problem: own.describe(cause), Hung: own.hung()}
	tooSlow := handoverWrites*own.Disk.WriteLatency >= StallMin
	mustWithdraw := a.withdrawn || group.HandoverFailed || tooSlow || cause == DiskStalled
	switch {
	case cause == DiskStalled && own.stalled(): // it is of no use to the others, even if they elect nobody
		condition.Withdrawn, a.withdrawnAt = canElect, now
	case group.HasOtherPrimary || !group.Primary && !a.withdrawn:
		if a.withdrawn { // a successor that needed this replica's vote proves nothing
			a.failures = 0
		}
	case a.withdrawn && (!canElect || now-a.withdrawnAt >= 2*own.StallAfter):
		a.failures, a.failedAt = a.failures+1, now
	case canElect && mustWithdraw:
		condition.Withdrawn = now-a.failedAt >= a.backoff(cause, own.StallAfter)
	default:
		condition.Successor = successor
	}
	if offered, declines := c.offerRole(); declines && cause == "" {
		condition = Condition{Successor: offered, Declines: true}
	} else {
		condition.Declines = declines
	}
	if !a.withdrawn {
		a.withdrawnAt = now
	}
	a.withdrawn = condition.Withdrawn
	// A stalled replica cannot learn from its group that it was deposed. Its polls take up to StallAfter.
	isolated := now-a.wellAt > own.StallAfter && 1+len(group.Peers) <= group.Members/2
	mayBeDeposed := (own.stalled() || own.isStall(own.Waited)) && (group.HasOtherPrimary || isolated)
	condition.Refuses = condition.Withdrawn || mayBeDeposed
	if cause == "" && mayBeDeposed && group.Primary && group.HasOtherPrimary {
		condition.Problem = "has stalled, and has not learned that its group has another primary"
	}
	return condition
}

// backoff returns the time between a failed withdrawal and the next. A primary that serves nobody returns only for long
// enough to complete its requests, if it can.
func (a *Assessor) backoff(cause Cause, stallAfter Millis) Millis {
	switch {
	case a.failures == 0:
		return 0
	case cause == DiskStalled || cause == CutOff:
		return stallAfter
	default:
		return withdrawalBackoff << min(a.failures-1, backoffDoublingsMax)
	}
}

// comparison compares a replica with its peers.
type comparison struct {
	Vitals
	Group
	polled      []Peer // also those whose reports precede the suspicion
	now, roomAt Millis
	withdrawn   bool
}

// diagnose returns the first fault from which the group would gain if another member were primary, and the best such
// member or 0. canElect is set if the members without that fault can continue by themselves.
//
// The faults, from the most serious, are: stalled, cut off, full, slow writes and slow reads. A successor has none that
// is more serious than the one that it relieves, so the role cannot return.
func (c *comparison) diagnose() (cause Cause, successor uint32, canElect bool) {
	for _, fault := range []struct {
		cause     Cause
		suspected bool
		isSpared  func(Peer) bool
	}{
		{DiskStalled, true, c.progresses},
		{DiskSlow, c.slow(), c.isFaster},
		{CutOff, c.cutOff() && !c.IsCoordinator, c.hasContact},
		{"", c.Full, c.hasRoom}, // no sickness: the replica still stores what the others commit
	} {
		spared := filter(c.Peers, func(p Peer) bool { return fault.suspected && p.Able && fault.isSpared(p) })
		successor = c.best(filter(spared, func(p Peer) bool { return c.maySucceed(p, fault.cause) }))
		// Without such a majority, every commit needs a disk that is no better than this one. But a replica that is cut
		// off can still vote and store entries.
		if successor != 0 && (c.isMajority(spared) || fault.cause == CutOff) {
			// A hung peer elects nobody, and may have withdrawn. Only a replica that serves nobody takes that risk.
			voters := filter(spared, func(p Peer) bool { return p.DiskDelay < hungAfter || fault.cause == DiskStalled })
			return fault.cause, successor, c.isMajority(voters)
		}
		// An operation can hang before it counts as a stall, which must not end a withdrawal for a slow disk.
		if fault.cause == DiskSlow && c.hung() {
			return DiskStalled, 0, false
		}
	}
	return "", 0, false
}

// isMajority reports whether some peers are a majority, together with the well members that only they can reach.
func (c *comparison) isMajority(peers []Peer) bool {
	var hidden []uint32
	for _, p := range peers {
		for _, replica := range p.WellPeers {
			isPolled := slices.ContainsFunc(c.polled, func(other Peer) bool { return other.Replica == replica })
			if replica != c.Self && !isPolled && !slices.Contains(hidden, replica) {
				hidden = append(hidden, replica)
			}
		}
	}
	return len(peers)+len(hidden) > c.Members/2
}

// maySucceed reports whether a peer without a fault also has none that is more serious.
func (c *comparison) maySucceed(p Peer, relieved Cause) bool {
	switch {
	case p.Witness || p.DiskDelay >= hungAfter:
		return false
	case relieved == DiskStalled || relieved == CutOff:
		return true
	case relieved == DiskSlow:
		return p.HasRoom || c.Full
	default:
		return c.isConnected(p) && p.DiskDelay < c.StallAfter+betterFactor*c.Disk.Delay
	}
}

// progresses reports whether a peer's disk was responding while this replica was stalled. Only what was already wrong
// when the peer was asked counts against the replica, here and in hasContact.
func (c *comparison) progresses(p Peer) bool {
	stall := c.Disk.Pending
	if (p.Current || c.withdrawn) && !c.HasOtherPrimary {
		stall = max(stall, c.Waited)
	}
	return c.isStall(stall) && betterFactor*p.DiskDelay <= stall-(c.now-p.AskedAt)
}

func (c *comparison) isFaster(p Peer) bool {
	if c.Disk.WriteLatency > 0 {
		return c.isConnected(p) && betterFactor*p.DiskDelay <= c.Disk.WriteLatency
	}
	return c.isConnected(p) && p.DiskDelay < SlowLatency && betterFactor*max(p.DiskDelay, p.ReadDelay) <= c.Disk.ReadLatency
}

// isConnected reports whether a peer reaches the coordinator no worse than this node does, or may be about to.
func (c *comparison) isConnected(p Peer) bool {
	return c.Reconnected || p.Silence < c.Unanswered+2*ContactInterval
}

// hasContact reports whether the coordinator has responded to a peer well after it had stopped responding to this node.
// Nodes find a new primary at different times, so that must not be recent. A peer that has since lost contact too is no
// better off, and might return the role.
func (c *comparison) hasContact(p Peer) bool {
	return p.Contact >= SteadyContact && p.Silence < 2*ContactInterval &&
		p.Silence+ContactInterval/2 <= c.Unanswered-(c.now-p.AskedAt)
}

// hasRoom reports whether a peer had room after this node had none. Disks tend to fill together, and a node measures
// its disk once a second. A primary without a majority could not even serve reads.
func (c *comparison) hasRoom(p Peer) bool { return p.HasRoom && p.AskedAt > c.roomAt+second }

// best returns the peer with the fastest disk, or 0. A lack of room counts like a stall, as in maySucceed, so the best
// peer would not give way to one of the others.
func (c *comparison) best(peers []Peer) uint32 {
	if len(peers) == 0 {
		return 0
	}
	cost := func(p Peer) Millis {
		if p.HasRoom {
			return p.DiskDelay
		}
		return c.StallAfter + betterFactor*p.DiskDelay
	}
	return slices.MinFunc(peers, func(a, b Peer) int { return cmp.Compare(cost(a), cost(b)) }).Replica
}

func filter(peers []Peer, wanted func(Peer) bool) []Peer {
	return slices.DeleteFunc(slices.Clone(peers), func(p Peer) bool { return !wanted(p) })
}
