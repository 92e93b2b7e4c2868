package route

import (
	"maps"
	"slices"

	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn/commit"
)

// A commit can wait at a shard for any of its keys, so it is in their lanes like a read; see group.pick. But commits
// that share a key usually do not wait, and they need many slots to fill the shard's batches. So a lane of commits is
// not limited while its responses show that it flows.
//
// A held prepare may be prepared at another shard. That cannot cause a deadlock, because the other shard terminates a
// transaction that blocks a request, and a Fence is never held.

// isCommit reports whether a request carries a part of a transaction.
func isCommit(request *pb.Request) bool {
	switch request.GetBody().(type) {
	case *pb.Request_PrepareTxn, *pb.Request_PrepareNow, *pb.Request_CommitOnePhase, *pb.Request_CommitNow:
		return true
	default:
		return false
	}
}

// appendCommitKeys appends each key of a part once. The unnamed key stands for its ranges, and for too many keys.
func appendCommitKeys(keys []string, part *commit.Part) []string {
	if max(len(part.Reads), len(part.Writes), len(part.Conditions)) > manyKeys {
		return append(keys, "")
	}
	for i := range part.Reads {
		keys = append(keys, part.Reads[i].OID)
	}
	for i := range part.Writes {
		keys = appendMissing(keys, part.Writes[i].OID)
	}
	for i := range part.Conditions {
		keys = appendMissing(keys, part.Conditions[i].OID)
	}
	if len(part.Ranges) > 0 {
		keys = append(keys, "")
	}
	return keys
}

func appendMissing(keys []string, key string) []string {
	if slices.Contains(keys, key) {
		return keys
	}
	return append(keys, key)
}

// flow is what a response has shown about a lane of commits. It is valid for as long again as that response took.
type flow struct {
	waits bool
	until int64
}

// isFlowing reports whether the recent commits of a lane have not waited at the shard.
func (g *group) isFlowing(l lane, now int64) bool {
	f := g.flows[l]
	return !f.waits && now < f.until // rule: FlowingLaneIsNotLimited
}

// noteFlow records the response to a commit for those of its lanes that are or were crowded. A wait prevails, because
// the commits that wait would otherwise collect all slots while others of their lane pass.
func (g *group) noteFlow(q *request, response *pb.Response, now int64) {
	if !q.isCommit || len(g.held)+len(g.flows) == 0 {
		return
	}
	latest := flow{
		waits: response.GetAwaitedDecision() || response.GetQueuedMicros() > 0 || response.GetError() != nil,
		until: now + (now - q.written),
	}
	for _, key := range q.keys {
		l := q.laneOf(key)
		switch known, isKnown := g.flows[l]; {
		case known.waits && now < known.until && !latest.waits: // rule: WaitPrevails
		case isKnown:
			g.flows[l] = latest
		case g.held[l] != nil:
			g.addFlow(l, latest, now)
		}
	}
}

// addFlow adds a lane to flows, and removes those whose entries have expired.
func (g *group) addFlow(l lane, f flow, now int64) {
	if g.flows == nil {
		g.flows = map[lane]flow{}
	}
	maps.DeleteFunc(g.flows, func(_ lane, old flow) bool { return old.until < now })
	g.flows[l] = f
}
