package cluster

import "sync"

// link is one direction of the connection between two replicas of a group.
type link struct{ group, from, to uint32 }

// endpoint identifies a replica of a group.
type endpoint struct{ group, replica uint32 }

// faults holds the links on which no messages are delivered.
type faults struct {
	mu     sync.RWMutex
	cut    map[link]struct{}
	paused map[endpoint]struct{} // no messages from or to these replicas are delivered
}

func newFaults() faults { return faults{cut: map[link]struct{}{}, paused: map[endpoint]struct{}{}} }

func (f *faults) pass(group, from, to uint32) bool {
	f.mu.RLock()
	defer f.mu.RUnlock()
	_, cut := f.cut[link{group, from, to}]
	_, fromPaused := f.paused[endpoint{group, from}]
	_, toPaused := f.paused[endpoint{group, to}]
	return !cut && !fromPaused && !toPaused
}

func (f *faults) pause(replica endpoint, paused bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if paused {
		f.paused[replica] = struct{}{}
		return
	}
	delete(f.paused, replica)
}

func (f *faults) add(links ...link) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, l := range links {
		f.cut[l] = struct{}{}
	}
}

func (f *faults) heal() {
	f.mu.Lock()
	defer f.mu.Unlock()
	clear(f.cut)
}

// Cut drops the messages from one replica of a group to another, in that direction only. Clerks can still reach both.
func (c *Cluster) Cut(group, from, to uint32) { c.faults.add(link{group, from, to}) }

// Partition drops the messages between two replicas of a group, in both directions.
func (c *Cluster) Partition(group, one, other uint32) {
	c.faults.add(link{group, one, other}, link{group, other, one})
}

// Isolate partitions a replica from the rest of its group. Clerks can still reach it.
func (c *Cluster) Isolate(group, replica uint32) {
	for _, other := range c.replicas(group) {
		if other != replica {
			c.Partition(group, replica, other)
		}
	}
}

// Heal undoes every Cut, Partition and Isolate. Paused nodes stay paused.
func (c *Cluster) Heal() { c.faults.heal() }
