package raft

import (
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	hraft "github.com/hashicorp/raft"

	"github.com/viewline/viewline/replication"
)

// peer identifies one incarnation of a replica. Each incarnation is a separate server to hashicorp/raft, because it
// does not inherit the acknowledgements and votes of another.
type peer struct {
	id          replication.ReplicaID
	incarnation uint64
}

// server returns a peer's name for hashicorp/raft: its id, followed by its incarnation unless that is 0.
func (p peer) server() hraft.ServerID {
	name := strconv.FormatUint(uint64(p.id), 10)
	if p.incarnation > 0 {
		name += "." + strconv.FormatUint(p.incarnation, 10)
	}
	return hraft.ServerID(name)
}

// address returns the address that hashicorp/raft uses for a peer. The transport uses ids, and knows the real
// address.
func (p peer) address() hraft.ServerAddress { return hraft.ServerAddress(p.server()) }

// peerOf parses a server name; the id is 0 if the name is invalid.
func peerOf(name hraft.ServerID) peer {
	id, incarnation, later := strings.Cut(string(name), ".")
	number, err := strconv.ParseUint(id, 10, 32)
	if err != nil {
		return peer{}
	}
	p := peer{id: replication.ReplicaID(number)}
	if later {
		if p.incarnation, err = strconv.ParseUint(incarnation, 10, 64); err != nil {
			return peer{}
		}
	}
	return p
}

// replicaID returns the replica id in a server name; 0: the name is invalid.
func replicaID(name hraft.ServerID) replication.ReplicaID { return peerOf(name).id }

// bootstrap returns the configuration with which a group begins.
func bootstrap(members []replication.ReplicaID) hraft.Configuration {
	var configuration hraft.Configuration
	for _, id := range slices.Sorted(slices.Values(members)) {
		p := peer{id: id}
		configuration.Servers = append(configuration.Servers, hraft.Server{Suffrage: hraft.Voter, ID: p.server(), Address: p.address()})
	}
	return configuration
}

// voters returns the voting servers.
func voters(configuration hraft.Configuration) []hraft.ServerID {
	var ids []hraft.ServerID
	for _, server := range configuration.Servers {
		if server.Suffrage == hraft.Voter {
			ids = append(ids, server.ID)
		}
	}
	return ids
}

// trackedPeersMax bounds the peers whose last contact is recorded. learnersMax bounds the replicas that request to
// join.
const (
	trackedPeersMax = 4 * membersMax
	learnersMax     = 16
)

// peerTracker records each peer's last contact, the join requests of learners, and the match index of each follower.
type peerTracker struct {
	mu           sync.Mutex // guards the fields below
	heard        map[peer]time.Time
	joinRequests map[peer]time.Time
	progress     map[hraft.ServerID]progress
	full         map[peer]bool // its last response reported a full disk
}

// progress is a follower's match index in a term, and when the follower last reported that it was busy.
type progress struct {
	term, match uint64
	busy        time.Time
}

func newPeerTracker() *peerTracker {
	return &peerTracker{
		heard: map[peer]time.Time{}, joinRequests: map[peer]time.Time{}, progress: map[hraft.ServerID]progress{},
		full: map[peer]bool{},
	}
}

// recordContact records that a peer was heard from now.
func (t *peerTracker) recordContact(from peer) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.heard[from] = time.Now()
	if len(t.heard) > trackedPeersMax {
		oldest := slices.MinFunc(slices.Collect(maps.Keys(t.heard)), func(a, b peer) int { return t.heard[a].Compare(t.heard[b]) })
		delete(t.heard, oldest)
		delete(t.full, oldest)
	}
}

// heardWithin reports whether a peer was heard from within this time.
func (t *peerTracker) heardWithin(p peer, limit time.Duration) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	at, ever := t.heard[p]
	return ever && time.Since(at) < limit
}

// heardTimes returns the time at which each peer was last heard from.
func (t *peerTracker) heardTimes() map[peer]time.Time {
	t.mu.Lock()
	defer t.mu.Unlock()
	return maps.Clone(t.heard)
}

// recordSpace records whether a peer that was just heard from has a full disk.
func (t *peerTracker) recordSpace(from peer, full bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.full[from] = full
}

// isFull reports whether the last response of a peer reported a full disk.
func (t *peerTracker) isFull(p peer) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.full[p]
}

// recordJoinRequest records that a peer requests to join. For each id only the latest incarnation counts.
func (t *peerTracker) recordJoinRequest(from peer) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for p := range t.joinRequests {
		if p.id == from.id && p.incarnation > from.incarnation {
			return
		}
	}
	maps.DeleteFunc(t.joinRequests, func(p peer, _ time.Time) bool { return p.id == from.id && p != from })
	if _, found := t.joinRequests[from]; found || len(t.joinRequests) < learnersMax {
		t.joinRequests[from] = time.Now()
	}
}

// learners returns the admissible replicas that have sent a join request within limit, in ascending order, and forgets
// the others.
func (t *peerTracker) learners(limit time.Duration, admits func(peer) bool) []peer {
	t.mu.Lock()
	defer t.mu.Unlock()
	maps.DeleteFunc(t.joinRequests, func(p peer, at time.Time) bool { return time.Since(at) >= limit || !admits(p) })
	return slices.SortedFunc(maps.Keys(t.joinRequests), func(a, b peer) int { return int(a.id) - int(b.id) })
}

// learnerCount returns the number of replicas that request to join.
func (t *peerTracker) learnerCount() uint64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	return uint64(len(t.joinRequests))
}

// recordMatch records that a follower's log matches its leader's up to index.
func (t *peerTracker) recordMatch(id hraft.ServerID, term, index uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	switch before := t.progress[id]; {
	case term > before.term:
		t.progress[id] = progress{term, index, before.busy}
	case term == before.term:
		t.progress[id] = progress{term, max(index, before.match), before.busy}
	}
}

// recordBusy records that a follower is busy with a call now.
func (t *peerTracker) recordBusy(id hraft.ServerID) {
	t.mu.Lock()
	defer t.mu.Unlock()
	p := t.progress[id]
	p.busy = time.Now()
	t.progress[id] = p
}

// busyWithin reports whether a follower was busy within this time.
func (t *peerTracker) busyWithin(id hraft.ServerID, limit time.Duration) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return time.Since(t.progress[id].busy) < limit
}

// match returns a follower's match index in a term, or 0 if it is unknown.
func (t *peerTracker) match(id hraft.ServerID, term uint64) uint64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	if p := t.progress[id]; p.term == term {
		return p.match
	}
	return 0
}

// retainOnly drops the progress of all replicas except servers.
func (t *peerTracker) retainOnly(servers []hraft.Server) {
	t.mu.Lock()
	defer t.mu.Unlock()
	maps.DeleteFunc(t.progress, func(id hraft.ServerID, _ progress) bool {
		return !slices.ContainsFunc(servers, func(server hraft.Server) bool { return server.ID == id })
	})
}
