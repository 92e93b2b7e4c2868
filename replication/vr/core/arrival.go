package core

// A primary does not send a PREPARE again just because its acknowledgement is late: over a full link, or with a large
// operation or a slow disk, everything would be sent twice, and be slower for it. It asks first. After the PREPAREs
// in flight it sends a COMMIT with a round of its own, which costs next to nothing. The answer says what has arrived,
// and only the rest is sent again. If the transport reorders messages, at worst a PREPARE is sent twice.

// arrival is the primary's question to a backup whether the unacknowledged PREPAREs have arrived.
type arrival struct {
	// waited counts the ticks without an acknowledgement while something was in flight.
	waited retryTimer
	// round is the round of the question, 0: none is open; upTo is the last op-number that was sent before it.
	round uint64
	upTo  OpNumber
}

// gotOn records an acknowledgement of something new.
func (a *arrival) gotOn() { a.waited = retryTimer{} }

// back makes the question due at once: the backup was away, and what was sent meanwhile is lost.
func (a *arrival) back(wait int) { a.waited = retryTimer{ticks: wait} }

// isOnItsWay reports whether a backup will get what it lacks without asking for it: it was sent, or waits to be sent.
func (r *Replica) isOnItsWay(b *progress) bool {
	return (len(b.inFlight) > 0 || b.joined && b.sent < r.log.last()) && b.match >= r.log.base.Op
}

// tickArrivals sends the question to backups that do not acknowledge.
func (r *Replica) tickArrivals() {
	p := r.primary
	for i := range p.backups {
		b := &p.backups[i]
		if len(b.inFlight) == 0 || !b.arrival.waited.due(r.config.ResendTicks) {
			continue
		}
		if b.arrival.round == 0 {
			b.arrival.round, b.arrival.upTo = p.round+1, b.sent
			p.round += 2 // so that no other COMMIT has the same round
		}
		r.sendCommit(b, b.arrival.round, 0)
		r.out[len(r.out)-1].InOrder = true
	}
}

// sendLost compares what has arrived at a backup with what was sent, and sends everything from the first loss on
// again.
func (r *Replica) sendLost(b *progress, m *Message) {
	if b.arrival.round == 0 || m.Round != b.arrival.round {
		return
	}
	if b.arrival.round = 0; b.match < b.arrival.upTo {
		b.sent, b.inFlight = b.match, nil
	}
}
