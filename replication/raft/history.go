package raft

import (
	"bytes"
	"fmt"

	hraft "github.com/hashicorp/raft"

	pb "github.com/viewline/viewline/proto/viewline/v1"
)

// If a majority returns to old copies of its storage, it starts a second history, and may even reuse terms. The library
// would replace a follower's committed entries with those of that history, or take them to be equal, and keep the state
// that it has built from them. So a follower checks the leader's requests first, and stops with ErrReplaced.

// position identifies an entry.
type position struct{ index, term uint64 }

// excludes reports whether no log can have both positions. Terms never decrease along a log.
func (p position) excludes(other position) bool {
	return other.index <= p.index && other.term > p.term || other.index >= p.index && other.term < p.term
}

// lastCommitted returns the newest entry that has been applied, in this run or an earlier one.
func (r *Replica) lastCommitted() position {
	var last position
	last.index, last.term = r.options.Storage.snapshots.lastEntry()
	for _, other := range []*position{&r.inheritedCommit, r.machine.lastApplied.Load()} {
		if other != nil && other.index > last.index {
			last = *other
		}
	}
	return last
}

// checkHistory stops the replica if a request to append entries or install a snapshot contradicts its log.
func (r *Replica) checkHistory(m *pb.RaftMessage) error {
	index := r.findContradiction(m)
	if index == 0 {
		return nil
	}
	err := fmt.Errorf("%w: the leader of term %d has another entry at index %d. A member was started from an old copy "+
		"of its directory, and this replica may have the last copy of the lost operations", ErrReplaced, m.GetTerm(), index)
	r.fail(err)
	return err
}

// findContradiction returns the index of an entry that a correct leader could not have, or 0.
func (r *Replica) findContradiction(m *pb.RaftMessage) uint64 {
	known := r.lastCommitted()
	committed := max(known.index, r.raft.CommitIndex())
	if m.GetTerm() < r.raft.CurrentTerm() { // a deposed leader may lack committed entries
		return 0
	}
	var snapshot position // requests are not compared with the log up to there
	snapshot.index, snapshot.term = r.options.Storage.snapshots.lastEntry()
	isExcluded := func(p position) bool { return known.excludes(p) || snapshot.excludes(p) }
	if isExcluded(position{m.GetIndex(), m.GetIndexTerm()}) { // rule: CommittedStays
		return m.GetIndex()
	}
	var own hraft.Log
	if last := m.GetLastCommand(); last != nil && r.guard.GetLog(last.GetIndex(), &own) == nil {
		if own.Term == last.GetTerm() && entryChecksum(&own, own.Extensions) != last.GetChecksum() { // rule: TermHasOneLog
			return own.Index
		}
	}
	for i, entry := range m.GetEntries() {
		index := m.GetIndex() + 1 + uint64(i)
		isLogged := r.guard.GetLog(index, &own) == nil
		replaces := isLogged && own.Term != entry.GetTerm()
		if isExcluded(position{index, entry.GetTerm()}) || replaces && index <= committed { // rule: CommittedStays
			return index
		}
		if isLogged && !replaces && !isSameEntry(&own, entry) { // rule: TermHasOneLog
			return index
		}
	}
	return 0
}

// isSameEntry compares two entries of one position. Each member writes the first configuration itself, so only the data
// of commands count.
func isSameEntry(own *hraft.Log, other *pb.RaftEntry) bool {
	return uint32(own.Type) == other.GetType() && (own.Type != hraft.LogCommand || bytes.Equal(own.Data, other.GetData()))
}

// digestSearchMax limits the entries that lastCommand reads. Each term begins with two that are equal in all histories.
const digestSearchMax = 8

// lastCommand describes the last command up to an index, or returns nil. It reads the command, so a leader sends it
// only until a follower's log is known to match.
func (g *guard) lastCommand(index uint64) *pb.RaftCommandDigest {
	var entry hraft.Log
	for back := range min(index, digestSearchMax) {
		if g.GetLog(index-back, &entry) != nil {
			return nil
		}
		if entry.Type == hraft.LogCommand {
			return &pb.RaftCommandDigest{
				Index: entry.Index, Term: entry.Term, Checksum: entryChecksum(&entry, entry.Extensions),
			}
		}
	}
	return nil
}
