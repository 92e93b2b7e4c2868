package transport

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"
)

// A clone is a second process that sends as the same replica: a copy of a node's directory that was started while the
// original runs. The clone cannot detect this itself, and other nodes respond only to the original, at the address that
// they know. So the nodes that receive from both detect and report it.
//
// A restarted process is not a clone, because its predecessor no longer sends. So two processes count as clones only if
// their streams have overlapped for a while, and both are active.

const (
	// cloneOverlapMin is how long two processes must both send before they are reported.
	cloneOverlapMin = 3 * time.Second
	// cloneCheckInterval is how often a stream is compared with the others. A stream without frames for twice as long counts
	// as silent.
	cloneCheckInterval = time.Second
)

// cloneDetector tracks the processes that send to a Transport.
type cloneDetector struct {
	process uint64 // the id of this process

	mu      sync.Mutex // guards the fields below, and each stream's streamActivity
	streams map[*inboundStream]struct{}
	found   map[replicaKey]time.Time // when two processes were last heard for a replica
}

func newCloneDetector() cloneDetector {
	return cloneDetector{process: rand.Uint64() | 1, streams: map[*inboundStream]struct{}{}, found: map[replicaKey]time.Time{}}
}

// streamActivity identifies the sending process of a stream, and when it was first and last heard from.
type streamActivity struct {
	process      uint64 // 0: not known
	since, heard time.Time
}

// register registers a stream after its handshake.
func (c *cloneDetector) register(from *inboundStream, process uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	now := time.Now()
	from.process, from.since, from.heard = process, now, now
	if process != 0 {
		c.streams[from] = struct{}{}
	}
}

// unregister unregisters a stream.
func (c *cloneDetector) unregister(from *inboundStream) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.streams, from)
}

// observe records activity on a stream, and returns a stream of another process that sends as the same replica, if
// there is one.
func (c *cloneDetector) observe(from *inboundStream) (clone *inboundStream, replica replicaKey) {
	now := time.Now()
	c.mu.Lock()
	defer c.mu.Unlock()
	if from.process == 0 || now.Sub(from.heard) < cloneCheckInterval {
		return nil, replicaKey{}
	}
	from.heard = now
	for other := range c.streams {
		if other.process == from.process || now.Sub(other.heard) > 2*cloneCheckInterval || min(now.Sub(from.since), now.Sub(other.since)) < cloneOverlapMin {
			continue
		}
		for name, remote := range from.replicas {
			if also, both := other.replicas[name]; both && also.incarnation == remote.incarnation {
				c.found[name] = now
				return other, name
			}
		}
	}
	return nil, replicaKey{}
}

// report sets clones.GROUP.REPLICA to 1 for each replica that currently has a clone.
func (c *cloneDetector) report(values map[string]uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for name, at := range c.found {
		if time.Since(at) > cloneOverlapMin {
			delete(c.found, name)
			continue
		}
		values[fmt.Sprintf("clones.%d.%d", name.group, name.replica)] = 1
	}
}

// AddressesOf returns the addresses of the nodes that currently send as a replica, in any of its incarnations, in
// ascending order. There are several if two directories were created with the same id.
func (t *Transport) AddressesOf(group, replica uint32) []string {
	t.clones.mu.Lock()
	defer t.clones.mu.Unlock()
	var addresses []string
	for from := range t.clones.streams {
		if _, found := from.replicas[replicaKey{group, replica}]; found && from.address != "" {
			addresses = append(addresses, from.address)
		}
	}
	slices.Sort(addresses)
	return slices.Compact(addresses)
}

// checkForClone logs a warning if another process sends as one of the stream's replicas.
func (t *Transport) checkForClone(from *inboundStream) {
	if clone, replica := t.clones.observe(from); clone != nil {
		t.notices.Warn("two processes send as the same replica: a copy of its directory is running; stop the copy",
			fmt.Sprint(replica), "group", replica.group, "replica", replica.replica, "peer", from.host, "other", clone.host)
	}
}
