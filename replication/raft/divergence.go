package raft

import (
	"sort"

	hraft "github.com/hashicorp/raft"

	pb "github.com/viewline/viewline/proto/viewline/v1"
)

// When a follower rejects entries, hashicorp/raft goes back by one entry and sends a whole batch again, unless the
// response has a lower LastLog. Here both sides lower LastLog. Terms never decrease along a log, so if one log has term
// t at some index, no earlier entry of the other log can match if its term is above t. The follower skips its entries
// above the term in the request, and reports its own term at that point, with which the leader does the same. A repair
// thus takes about one round trip for each term in which the logs differ, and never resends an entry that matches.

// isMismatch reports whether a response rejects an AppendEntries request because the logs differ.
func isMismatch(response *pb.RaftMessage) bool {
	return !response.GetAgree() && response.GetNoRetryBackoff()
}

// skipLaterTerms returns the last index, at most the given one, whose entry is not known to have a term above the given
// one. It also returns the term of that entry, or 0 if the entry is compacted.
func (c *catchUpLog) skipLaterTerms(index, term uint64) (lastIndex, lastTerm uint64) {
	termAt := func(index uint64) uint64 {
		var entry hraft.Log
		if c.read(index, &entry) != nil {
			return 0
		}
		return entry.Term
	}
	// Most repairs are short, and recent entries are cached, so the search range grows from the end.
	span := uint64(1)
	for span <= index && termAt(index+1-span) > term {
		span *= 2
	}
	skipped := sort.Search(int(min(span-1, index)), func(back int) bool { return termAt(index-uint64(back)) <= term })
	lastIndex = index - uint64(skipped)
	return lastIndex, termAt(lastIndex)
}

// addRepairHint makes a follower's rejection name the last entry that may match the leader's log.
func (c *catchUpLog) addRepairHint(request, response *pb.RaftMessage) {
	if isMismatch(response) {
		last := min(request.GetIndex(), response.GetIndex())
		response.Index, response.IndexTerm = c.skipLaterTerms(last, request.GetIndexTerm())
	}
}

// lastPossibleMatch returns the LastLog for the leader's library. A follower reports no term for a compacted entry.
func (c *catchUpLog) lastPossibleMatch(response *pb.RaftMessage) uint64 {
	if !isMismatch(response) || response.GetIndexTerm() == 0 {
		return response.GetIndex()
	}
	index, _ := c.skipLaterTerms(response.GetIndex(), response.GetIndexTerm())
	return index
}
