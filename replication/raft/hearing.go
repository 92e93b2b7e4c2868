package raft

import (
	"maps"
	"slices"
	"sync"
	"time"

	hraft "github.com/hashicorp/raft"
)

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
}

// progress is a follower's match index in a term, and when the follower last reported that it was busy.
type progress struct {
	term, match uint64
	busy        time.Time
}

func newPeerTracker() *peerTracker {
	return &peerTracker{heard: map[peer]time.Time{}, joinRequests: map[peer]time.Time{}, progress: map[hraft.ServerID]progress{}}
}

// recordContact records that a peer was heard from now.
func (h *peerTracker) recordContact(from peer) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.heard[from] = time.Now()
	if len(h.heard) > trackedPeersMax {
		oldest := slices.MinFunc(slices.Collect(maps.Keys(h.heard)), func(a, b peer) int { return h.heard[a].Compare(h.heard[b]) })
		delete(h.heard, oldest)
	}
}

// heardWithin reports whether a peer was heard from within this time.
func (h *peerTracker) heardWithin(p peer, limit time.Duration) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	at, ever := h.heard[p]
	return ever && time.Since(at) < limit
}

// recordJoinRequest records that a peer requests to join. For each id only the latest incarnation counts.
func (h *peerTracker) recordJoinRequest(from peer) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for p := range h.joinRequests {
		if p.id == from.id && p.incarnation > from.incarnation {
			return
		}
	}
	maps.DeleteFunc(h.joinRequests, func(p peer, _ time.Time) bool { return p.id == from.id && p != from })
	if _, found := h.joinRequests[from]; found || len(h.joinRequests) < learnersMax {
		h.joinRequests[from] = time.Now()
	}
}

// learners returns the admissible replicas that have sent a join request within limit, in ascending order, and forgets
// the others.
func (h *peerTracker) learners(limit time.Duration, admits func(peer) bool) []peer {
	h.mu.Lock()
	defer h.mu.Unlock()
	maps.DeleteFunc(h.joinRequests, func(p peer, at time.Time) bool { return time.Since(at) >= limit || !admits(p) })
	return slices.SortedFunc(maps.Keys(h.joinRequests), func(a, b peer) int { return int(a.id) - int(b.id) })
}

// learnerCount returns the number of replicas that request to join.
func (h *peerTracker) learnerCount() uint64 {
	h.mu.Lock()
	defer h.mu.Unlock()
	return uint64(len(h.joinRequests))
}

// recordMatch records that a follower's log matches its leader's up to index.
func (h *peerTracker) recordMatch(id hraft.ServerID, term, index uint64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	switch before := h.progress[id]; {
	case term > before.term:
		h.progress[id] = progress{term, index, before.busy}
	case term == before.term:
		h.progress[id] = progress{term, max(index, before.match), before.busy}
	}
}

// recordBusy records that a follower is busy with a call now.
func (h *peerTracker) recordBusy(id hraft.ServerID) {
	h.mu.Lock()
	defer h.mu.Unlock()
	p := h.progress[id]
	p.busy = time.Now()
	h.progress[id] = p
}

// busyWithin reports whether a follower was busy within this time.
func (h *peerTracker) busyWithin(id hraft.ServerID, limit time.Duration) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return time.Since(h.progress[id].busy) < limit
}

// match returns a follower's match index in a term, or 0 if it is unknown.
func (h *peerTracker) match(id hraft.ServerID, term uint64) uint64 {
	h.mu.Lock()
	defer h.mu.Unlock()
	if p := h.progress[id]; p.term == term {
		return p.match
	}
	return 0
}

// retainOnly drops the progress of all replicas except servers.
func (h *peerTracker) retainOnly(servers []hraft.Server) {
	h.mu.Lock()
	defer h.mu.Unlock()
	maps.DeleteFunc(h.progress, func(id hraft.ServerID, _ progress) bool {
		return !slices.ContainsFunc(servers, func(server hraft.Server) bool { return server.ID == id })
	})
}
