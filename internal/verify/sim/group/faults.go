package group

import "github.com/viewline/viewline/replication/vr/core"

// injectFaults decides, once per tick of the safety phase, which faults begin.
func (s *simulation) injectFaults() {
	if s.now >= instant(s.profile.safetyTicks)*momentsPerTick {
		s.heal()
		return
	}
	s.events.push(event{at: s.now + momentsPerTick, kind: eventFaults})
	s.injectNetworkFaults()
	s.injectProcessFaults()
	s.injectHandover()
	s.injectPrimaryFreeze()
	s.injectMembershipChanges()
	s.copyDiskForWipe()
	s.copyDiskForRollback()
}

func (s *simulation) injectNetworkFaults() {
	rates, r := &s.profile.network, &s.faultRandom
	if r.chance(rates.partition) {
		s.partition(EventPartitionSymmetric, r.below(1<<len(s.hosts)), false)
	}
	if r.chance(rates.oneWay) {
		s.partition(EventPartitionOneWay, r.below(1<<len(s.hosts)), true)
	}
	if r.chance(rates.isolatePrimary) {
		if primary := s.randomPrimary(); primary != nil {
			s.partition(EventPrimaryIsolated, s.minorityWith(primary), r.chance(300))
		}
	}
	if r.chance(rates.clog) {
		from, to := r.below(len(s.hosts)), r.below(len(s.hosts))
		s.network.clog(from, to, s.now+r.span(1, instant(rates.partitionTickMax))*momentsPerTick)
	}
}

// minorityWith returns a bit set of replicas that contains the primary, either alone or with others that make up at
// most half of the group.
func (s *simulation) minorityWith(primary *host) int {
	set := 1 << primary.number
	for range s.faultRandom.below((len(s.hosts) + 1) / 2) {
		set |= 1 << s.faultRandom.below(len(s.hosts))
	}
	return set
}

// partition isolates a set of replicas for a random time.
func (s *simulation) partition(kind Event, set int, oneWay bool) {
	if set == 0 || set == 1<<len(s.hosts)-1 {
		return
	}
	s.covered.count(kind)
	number := s.network.cut(func(replica int) bool { return set&(1<<replica) != 0 }, oneWay)
	s.trace(nil, "%s %d: replicas %07b", kind, number, set)
	duration := s.faultRandom.span(1, instant(s.profile.network.partitionTickMax))
	s.events.push(event{at: s.now + duration*momentsPerTick, kind: eventHealPartition, argument: number})
}

func (s *simulation) healPartition(number int) {
	if s.liveness.begun {
		return
	}
	s.trace(nil, "partition %d is healed", number)
	s.network.heal(number)
}

func (s *simulation) injectProcessFaults() {
	rates, r := &s.profile.process, &s.faultRandom
	if r.chance(rates.crash) {
		if h := s.hosts[r.below(len(s.hosts))]; h.running() {
			s.covered.count(EventCrash)
			s.crash(h, true)
		}
	}
	if r.chance(rates.crashPrimary) {
		if primary := s.randomPrimary(); primary != nil {
			s.covered.count(EventCrashOfPrimary)
			s.crash(primary, true)
		}
	}
	if r.chance(rates.crashAll) {
		s.crashMany()
	}
	if s.profile.durability != core.DurabilitySync && r.chance(rates.stop) {
		if h := s.hosts[r.below(len(s.hosts))]; h.running() && !h.busy && !h.paused && !h.replica.HasReady() {
			s.stop(h, true)
		}
	}
	if r.chance(rates.pause) {
		s.pause(s.hosts[r.below(len(s.hosts))])
	}
}

// crashMany crashes all replicas at once, or a random subset.
func (s *simulation) crashMany() {
	set := 1<<len(s.hosts) - 1
	if s.faultRandom.chance(500) {
		set = s.faultRandom.below(set)
	} else {
		s.covered.count(EventCrashOfAll)
	}
	for _, h := range s.hosts {
		if h.running() && set&(1<<h.number) != 0 {
			s.crash(h, true)
		}
	}
}

func (s *simulation) pause(h *host) {
	if !h.running() || h.paused {
		return
	}
	s.covered.count(EventPause)
	s.trace(h, "pause")
	duration := s.faultRandom.span(1, instant(s.profile.process.pauseTickMax)) * momentsPerTick
	s.pauseFor(h, duration, s.profile.leases.stopsClocks && s.leaseRandom.chance(500))
}

func (s *simulation) resume(h *host) {
	if !h.paused {
		return
	}
	s.trace(h, "resumes")
	h.paused = false
	s.restartClock(h)
	s.pump(h)
}

func (s *simulation) randomPrimary() *host {
	found := s.primaries()
	if len(found) == 0 {
		return nil
	}
	return found[s.faultRandom.below(len(found))]
}
