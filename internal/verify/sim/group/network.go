package group

import (
	"slices"

	"github.com/viewline/viewline/replication/vr/core"
)

// network carries messages between replicas, which are numbered from 0 here. It drops, duplicates, delays and reorders
// messages, but never corrupts them.
type network struct {
	profile networkProfile
	random  stream
	members int
	// blocked counts, for each link, the partitions that cut it: links[from*members+to].
	blocked []int
	// base is the minimum latency of each link; it is not a fault, and stays for the whole run.
	base []instant
	// clogged is the moment until which each link holds back its messages, and waiting the number that it holds.
	clogged []instant
	waiting []int
	// messages holds the messages in flight, each in the slot that its event names. free lists the unused slots, and
	// spare the reusable envelopes.
	messages []*envelope
	free     []int
	spare    []*envelope
	entries  slab[core.Entry]
	// partitions lists the links of each active partition. A healed partition is nil, and its number may be reused.
	partitions [][]int
}

// envelope is one copy of a message in flight.
type envelope struct {
	message core.Message
	since   instant
	held    bool // by a clogged link
}

// delivery is the scheduled arrival of an envelope.
type delivery struct {
	slot int
	at   instant
}

// newNetwork makes a network, reusing the memory of an old one.
func newNetwork(old *network, seed uint64, members int, profile networkProfile) network {
	links := members * members
	for _, kept := range old.messages {
		if kept != nil {
			old.spare = append(old.spare, kept)
		}
	}
	clear(old.messages)
	old.entries.reset()
	return network{
		profile: profile, random: newStream(seed, streamNetwork), members: members,
		base: cleared(old.base, links), blocked: cleared(old.blocked, links), clogged: cleared(old.clogged, links), waiting: cleared(old.waiting, links),
		messages: old.messages[:0], free: old.free[:0], spare: old.spare, entries: old.entries, partitions: old.partitions[:0],
	}
}

// send decides whether a message arrives never, once or twice, and when.
func (n *network) send(now instant, from, to int, message *core.Message, covered *Coverage) (arrivals [2]delivery, count int) {
	link := from*n.members + to
	if n.blocked[link] > 0 {
		covered.count(EventMessageBlocked)
		return arrivals, 0
	}
	if n.random.chance(n.profile.loss) {
		covered.count(EventMessageLost)
		return arrivals, 0
	}
	starved := n.profile.starved[message.Kind]
	if n.random.chance(n.profile.starvedLoss) && starved {
		covered.count(EventMessageStarved)
		return arrivals, 0
	}
	copies := 1
	if n.random.chance(n.profile.duplicate) {
		covered.count(EventMessageDuplicated)
		copies = 2
	}
	for range copies {
		at, held, ok := n.arrival(now, link, starved, covered)
		if !ok {
			continue
		}
		arrivals[count] = delivery{slot: n.hold(message, now, held), at: at}
		count++
	}
	return arrivals, count
}

// arrival draws the arrival time of one copy. ok is false if a clogged link drops the copy.
func (n *network) arrival(now instant, link int, starved bool, covered *Coverage) (at instant, held, ok bool) {
	at = now + 1 + n.base[link] + n.random.span(0, n.profile.delayMax)
	late := n.profile.tail
	if starved {
		late = max(late, n.profile.starvedLate)
	}
	if n.random.chance(late) {
		covered.count(EventMessageLate)
		at += n.random.span(0, n.profile.tailMax)
	}
	if n.clogged[link] <= now {
		return at, false, true
	}
	if n.waiting[link] >= n.profile.clogCapacity {
		covered.count(EventClogOverflowed)
		return at, false, false
	}
	covered.count(EventMessageClogged)
	n.waiting[link]++
	return max(at, n.clogged[link]), true, true
}

// hold stores a copy that shares no slice with the sender, except payloads. Payloads must never be changed; the state
// hashes would show it.
func (n *network) hold(message *core.Message, now instant, held bool) int {
	kept := n.newEnvelope()
	kept.message, kept.since, kept.held = *message, now, held
	kept.message.Entries = n.entries.clone(message.Entries)
	if last := len(n.free) - 1; last >= 0 {
		slot := n.free[last]
		n.free = n.free[:last]
		n.messages[slot] = kept
		return slot
	}
	n.messages = append(n.messages, kept)
	return len(n.messages) - 1
}

func (n *network) newEnvelope() *envelope {
	last := len(n.spare) - 1
	if last < 0 {
		return new(envelope)
	}
	kept := n.spare[last]
	n.spare = n.spare[:last]
	return kept
}

// take removes a message that has arrived. The caller must pass the envelope to recycle afterwards.
func (n *network) take(slot int) *envelope {
	kept := n.messages[slot]
	if kept.held {
		n.waiting[int(kept.message.From-1)*n.members+int(kept.message.To-1)]--
	}
	n.messages[slot] = nil
	n.free = append(n.free, slot)
	return kept
}

// recycle makes an envelope available for reuse.
func (n *network) recycle(f *envelope) { n.spare = append(n.spare, f) }

// clog holds back one link's messages until a moment.
func (n *network) clog(from, to int, until instant) {
	link := from*n.members + to
	n.clogged[link] = max(n.clogged[link], until)
}

// sentBefore reports whether a message sent before a moment is still in flight.
func (n *network) sentBefore(moment instant) bool {
	return slices.ContainsFunc(n.messages, func(f *envelope) bool { return f != nil && f.since < moment })
}

func (n *network) isBlocked(from, to int) bool { return n.blocked[from*n.members+to] > 0 }

// block cuts one link for the rest of the run.
func (n *network) block(from, to int) { n.blocked[from*n.members+to]++ }

// cut blocks the links between two sides until heal, in one direction or both. It returns the partition's number.
func (n *network) cut(inside func(replica int) bool, oneWay bool) int {
	var links []int
	for from := range n.members {
		for to := range n.members {
			if inside(from) && !inside(to) || !oneWay && !inside(from) && inside(to) {
				links = append(links, from*n.members+to)
				n.blocked[from*n.members+to]++
			}
		}
	}
	for number := range n.partitions {
		if n.partitions[number] == nil {
			n.partitions[number] = links
			return number
		}
	}
	n.partitions = append(n.partitions, links)
	return len(n.partitions) - 1
}

// heal ends one partition.
func (n *network) heal(number int) {
	for _, link := range n.partitions[number] {
		n.blocked[link]--
	}
	n.partitions[number] = nil
}

// healAll ends every fault of the network. Messages in flight still arrive, however late.
func (n *network) healAll() {
	clear(n.blocked)
	clear(n.clogged)
	n.partitions = nil
	n.profile = networkProfile{delayMax: momentsPerTick / 2}
}

// slowProfile describes links whose round-trip time exceeds the retransmission interval. They stay slow when everything
// else is healed. It has its own random stream.
type slowProfile struct {
	// oneWay is the maximum latency on a slow link without other faults; 0: no link is slow.
	oneWay instant
	// alone is the only replica with slow links, or -1 if all links are slow and the timeouts are adapted to that. The
	// links of a single slow replica may be slower than any timeout, so it counts as one of the f failures.
	alone  int
	spread int // how much faster the fastest slow link is, per thousand
}

func (s *slowProfile) on() bool { return s.oneWay > 0 }

// drawSlow draws links with a round trip of 1 to 4 times ResendTicks or, for a single replica, up to 20 times.
func (p *faultProfile) drawSlow(seed uint64) {
	s := newStream(seed, streamSlow)
	on, alone, resend := s.chance(150), s.chance(500), instant(p.limits.config.ResendTicks)*momentsPerTick
	drawn := slowProfile{alone: s.below(p.members), spread: s.between(0, 500)}
	most := s.span(2*resend, min(10*resend, 30*momentsPerTick))
	if !alone || p.members < 3 || p.reconfiguration.rate > 0 {
		drawn.alone, most = -1, s.span(resend*2/3, 2*resend)
	}
	drawn.oneWay = most
	if on {
		p.slow = drawn
	}
}

// adaptLimitsToSlowLinks sets the limits as an operator would: large batches and, if all links are slow, timeouts above
// the round-trip time.
func (p *faultProfile) adaptLimitsToSlowLinks() {
	if !p.slow.on() {
		return
	}
	config := &p.limits.config
	config.BatchEntriesMax, config.BatchBytesMax = max(config.BatchEntriesMax, 64), max(config.BatchBytesMax, 1<<16)
	if p.slow.alone >= 0 {
		return
	}
	p.network.delayMax = min(p.network.delayMax, momentsPerTick)
	trip := int(2*p.slow.oneWay/momentsPerTick) + config.HeartbeatTicks + 4
	spread := config.ViewChangeTicksMax - config.ViewChangeTicksMin
	config.ViewChangeTicksMin = max(config.ViewChangeTicksMin, trip+trip/2)
	config.ViewChangeTicksMax = config.ViewChangeTicksMin + spread
}

// slowerThanTimeouts makes the round-trip time one and a half times the shortest timeout. It allows large batches,
// because a replica would otherwise need a round trip for each entry.
func (p *faultProfile) slowerThanTimeouts() {
	config := &p.limits.config
	p.slow = slowProfile{alone: -1, oneWay: instant(config.ViewChangeTicksMin) * momentsPerTick * 3 / 4}
	config.BatchEntriesMax, config.BatchBytesMax = max(config.BatchEntriesMax, 64), max(config.BatchBytesMax, 1<<16)
}

// slowDown makes the links slow, with small differences.
func (s *simulation) slowDown(members int) {
	m := &s.profile.slow
	s.network.base = cleared(s.network.base, members*members)
	if !m.on() {
		return
	}
	s.covered.count(EventSlowLinks)
	random := newStream(s.options.Seed, streamSlow+1)
	for link := range s.network.base {
		takes := m.oneWay - m.oneWay*instant(random.between(0, m.spread))/1000
		if from, to := link/members, link%members; m.alone < 0 || from == m.alone || to == m.alone {
			s.network.base[link] = takes
		}
	}
}

// oneIsSlow reports whether a single replica is behind slow links. It may have everything that is committed, without
// the others knowing it yet.
func (s *simulation) oneIsSlow() bool { return s.profile.slow.on() && s.profile.slow.alone >= 0 }

// slowest reports whether a replica is the one behind slow links.
func (s *simulation) slowest(h *host) bool {
	return s.profile.slow.on() && s.profile.slow.alone == h.number
}

// coverSlow counts the NEWSTATE messages in a group with slow links.
func (s *simulation) coverSlow(m *core.Message) {
	if s.profile.slow.on() && m.Kind == core.KindNewState {
		s.covered.count(EventSlowAnswer)
	}
}
