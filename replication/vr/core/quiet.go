package core

// QuietTicks returns how many of the next ticks can be delivered late, provided that no other input precedes them. They
// send no heartbeat and end no timeout, so a driver need not wake up for them. Periodic maintenance, such as storing
// the commit-number, is then late by less than ResendTicks.
//
// Ticks are quiet only while heartbeats and their responses are on time. A stalled process therefore does not use up its
// timeouts when it resumes.
func (r *Replica) QuietTicks() int {
	busy := r.probe != nil || r.transfer != nil || r.handover != nil || r.committedFetch != nil || r.departure != nil ||
		r.grant.awaitedAfter(r.view) > 0 || r.lacksEpochStart()
	if busy || r.failure != nil || r.status != StatusNormal || !r.isMember {
		return 0
	}
	heartbeat, limit := r.config.HeartbeatTicks, r.config.ResendTicks-1
	p := r.primary
	if p == nil {
		return max(0, min(heartbeat+1-r.elapsed, r.timeout/2-r.elapsed, limit))
	}
	idle := p.backups.quorumIdleTicks(r.quorum - 1)
	if !r.leads || len(r.deferred) > 0 || r.commit < r.log.last() || len(p.reads.inFlight) > 0 || idle > heartbeat {
		return 0
	}
	if len(r.others) == 0 && r.commitHint.stored >= r.commit { // it has no heartbeat to send, and nothing to store
		return r.config.ViewChangeTicksMax
	}
	for i := range p.backups {
		if len(p.backups[i].inFlight) > 0 {
			return 0
		}
	}
	return max(0, min(heartbeat-1-p.heartbeatTicks, r.timeoutMin()/2-idle, limit))
}

// AlignHeartbeats tells a primary the number of its next tick. It then sends its heartbeats at the ticks whose numbers
// are multiples of HeartbeatTicks, so that the heartbeats of all groups to one node can share a network message. This
// can only make a heartbeat earlier.
func (r *Replica) AlignHeartbeats(nextTick uint64) {
	if p := r.primary; p != nil {
		p.heartbeatTicks = max(p.heartbeatTicks, int((nextTick-1)%uint64(r.config.HeartbeatTicks)))
	}
}
