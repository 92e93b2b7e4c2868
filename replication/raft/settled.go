package raft

import (
	hraft "github.com/hashicorp/raft"

	pb "github.com/viewline/viewline/proto/viewline/v1"
)

// The last entry of a snapshot is committed, and so is everything before it. Raft draws two conclusions from that (§7
// of the paper, and §5.4.3), which hashicorp/raft does not draw for a follower whose log differs from its leader's.
//
// First, if the log does not contain the snapshot's last entry, it has diverged from the log that produced the
// snapshot, and is removed up to that index. Later entries stay until the leader's entries replace them. The library
// keeps everything, so the follower could later, as a leader, replicate entries that were never committed.
//
// Second, no consistency check is needed up to the snapshot's last index, since every leader of the follower's term or
// a later one has all committed entries. The library checks against the log, or against its cached last entry. If that
// entry is gone, or was never committed, the library rejects the request and is sent the same snapshot repeatedly.
//
// Also, a follower must not treat its own entries above the snapshot as committed just because the leader's commit
// index is higher. The library uses the minimum of that index and its last log index, but the paper uses the last entry
// that the message covers (Figure 2). decodeAppend corrects that.

// alignLog removes the log entries that conflict with a local or received snapshot.
func (g *guard) alignLog(index, term uint64) error {
	g.writing.Lock()
	defer g.writing.Unlock()
	first, last := g.bounds()
	if last == 0 || first > index {
		return nil
	}
	if last >= index {
		var entry hraft.Log
		if err := g.GetLog(index, &entry); err != nil {
			return err
		}
		if entry.Term == term {
			return nil
		}
	}
	if g.halted.Load() {
		return errHalted
	}
	return g.remove(first, min(index, last))
}

// alignToNewest aligns the log with the newest snapshot, in case the replica crashed between writing it and alignLog.
func (s *snapshotStore) alignToNewest() error {
	index, term := s.lastEntry()
	if index == 0 {
		return nil
	}
	return s.align(index, term)
}

// trimAppend removes the entries that the newest snapshot covers from an AppendEntries request, and disables the
// request's consistency check.
func (s *snapshotStore) trimAppend(command any) {
	a, ok := command.(*hraft.AppendEntriesRequest)
	index, term := s.lastEntry()
	if !ok || a.PrevLogEntry > index || a.PrevLogEntry == index && a.PrevLogTerm != term {
		return
	}
	a.Entries = a.Entries[min(index-a.PrevLogEntry, uint64(len(a.Entries))):]
	a.PrevLogEntry, a.PrevLogTerm = 0, 0
}

// emptyAppend returns the request that replaces an InstallSnapshot if this replica already has that state or a later
// one. It only announces the leader. Its response serves as the response to InstallSnapshot.
func emptyAppend(from peer, m *pb.RaftMessage) *hraft.AppendEntriesRequest {
	return &hraft.AppendEntriesRequest{RPCHeader: header(from), Term: m.GetTerm()}
}
