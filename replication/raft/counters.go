package raft

import (
	"strings"
	"sync/atomic"

	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/replication/internal/telemetry"
)

// counters are totals since Open, named as in the VR backend. The storage counts fsyncs. Counting takes no lock and
// allocates nothing.
type counters struct {
	sent, received                       kindCounts
	refusedMalformed, refusedIncarnation atomic.Uint64
	messagesDropped                      atomic.Uint64
	viewChanges                          [viewChangeReasons]atomic.Uint64
	entriesPersisted                     atomic.Uint64
	durableWrites                        telemetry.Distribution
	operationsApplied, overloads         atomic.Uint64
	epochsEntered                        atomic.Uint64
	reconfigurations                     [changeOutcomes]atomic.Uint64
	handovers                            [outcomes]atomic.Uint64
	checkpointsBegun, checkpoints        atomic.Uint64
	checkpointBytes                      atomic.Uint64
	filesCreated, filesKept              atomic.Uint64
	serves, serveBytes                   atomic.Uint64
	fetchesBegun, fetches                atomic.Uint64
	fetchesFailed, fetchBytes            atomic.Uint64
	fetchDone, fetchTotal                atomic.Uint64 // of the current fetch; both 0 if there is none
	leasesGranted                        atomic.Uint64
	readsByLease, readsByRound           atomic.Uint64
	staleAtOnce, staleWaited             atomic.Uint64
	staleTooOld                          atomic.Uint64
	termHeard, commitHeard, lastTerm     atomic.Uint64 // maximum values seen
	snapshotOffered                      atomic.Uint64 // the highest index of a snapshot that it has tried to fetch
	timeoutNowPending                    atomic.Bool   // TimeoutNow was received, and the election has not started yet
}

// changeOutcome is the result of a membership change or a leadership transfer.
type changeOutcome uint8

const (
	outcomeRefused changeOutcome = iota
	outcomeDone
	outcomeOvertaken
	outcomeUnknown
	changeOutcomes
	// The following are for handovers only.
	outcomeBehind = iota - 1
	outcomeCancelled
	outcomes
)

// String returns the outcome as a label.
func (o changeOutcome) String() string {
	return [outcomes]string{"refused", "done", "overtaken", "unknown", "behind", "cancelled"}[o]
}

// viewChangeReason is why a replica moved to a later term.
type viewChangeReason uint8

const (
	// primaryLost: the replica started an election.
	primaryLost viewChangeReason = iota
	// higherView: another replica was in that term already.
	higherView
	// handedOver: the leader asked the replica to start an election.
	handedOver
	// firstView: the replica was in no term before.
	firstView
	viewChangeReasons
)

// String returns the reason as a label.
func (r viewChangeReason) String() string {
	return [viewChangeReasons]string{"primary_lost", "higher_view", "handover", "first_view"}[r]
}

// recordTerm counts a view change. It is called with each term that the library stores.
func (c *counters) recordTerm(term uint64) {
	before := c.lastTerm.Swap(term)
	reason := primaryLost
	switch {
	case term <= before:
		return
	case before <= 1: // 1 is the term in which the log begins
		reason = firstView
	case term <= c.termHeard.Load():
		reason = higherView
	case c.timeoutNowPending.Load():
		reason = handedOver
	}
	c.timeoutNowPending.Store(false)
	c.viewChanges[reason].Add(1)
}

// recordMessage records the term and commit index of a message. The term in a pre-vote is ignored, since no replica is
// in that term.
func (c *counters) recordMessage(m *pb.RaftMessage) {
	switch m.GetKind() {
	case pb.RaftKind_RAFT_KIND_PRE_VOTE, pb.RaftKind_RAFT_KIND_ASK, pb.RaftKind_RAFT_KIND_READ:
	case pb.RaftKind_RAFT_KIND_TIMEOUT_NOW:
		c.timeoutNowPending.Store(!m.GetAnswer())
	default:
		storeMax(&c.termHeard, m.GetTerm())
		storeMax(&c.commitHeard, max(m.GetCommit(), m.GetHeartbeatCommit()))
	}
}

func storeMax(largest *atomic.Uint64, value uint64) {
	for before := largest.Load(); before < value && !largest.CompareAndSwap(before, value); before = largest.Load() {
	}
}

// all returns the totals for Status.
func (c *counters) all() map[string]uint64 {
	sent, bytesSent := c.sent.total()
	received, bytesReceived := c.received.total()
	viewChanges := uint64(0)
	for reason := range c.viewChanges {
		viewChanges += c.viewChanges[reason].Load()
	}
	return map[string]uint64{
		"messages_sent":                sent,
		"messages_received":            received,
		"bytes_sent":                   bytesSent,
		"bytes_received":               bytesReceived,
		"messages_refused":             c.refusedMalformed.Load() + c.refusedIncarnation.Load(),
		"messages_dropped":             c.messagesDropped.Load(),
		"view_changes":                 viewChanges,
		"entries_persisted":            c.entriesPersisted.Load(),
		"operations_applied":           c.operationsApplied.Load(),
		"checkpoints":                  c.checkpoints.Load(),
		"checkpoint_fetches":           c.fetches.Load(),
		"checkpoint_fetch_done_bytes":  c.fetchDone.Load(),
		"checkpoint_fetch_total_bytes": c.fetchTotal.Load(),
		"reads.lease":                  c.readsByLease.Load(),
		"reads.round":                  c.readsByRound.Load(),
		"overloads":                    c.overloads.Load(),
	}
}

// describe adds the values that Status does not have.
func (c *counters) describe(values map[string]uint64) {
	for _, count := range []struct {
		name  string
		value *atomic.Uint64
	}{
		{"messages_refused.malformed", &c.refusedMalformed},
		{"messages_refused.stale_incarnation", &c.refusedIncarnation},
		{"checkpoints_begun", &c.checkpointsBegun},
		{"checkpoint_bytes", &c.checkpointBytes},
		{"checkpoint_files_created", &c.filesCreated},
		{"checkpoint_files_kept", &c.filesKept},
		{"checkpoint_serves", &c.serves},
		{"checkpoint_serve_bytes", &c.serveBytes},
		{"checkpoint_fetches_begun", &c.fetchesBegun},
		{"checkpoint_fetches_failed", &c.fetchesFailed},
		{"checkpoint_fetch_bytes", &c.fetchBytes},
		{"leases_granted", &c.leasesGranted},
		{"stale_reads.at_once", &c.staleAtOnce},
		{"stale_reads.waited", &c.staleWaited},
		{"stale_reads.too_old", &c.staleTooOld},
		{"epochs_entered", &c.epochsEntered},
	} {
		values[count.name] = count.value.Load()
	}
	for reason := range viewChangeReasons {
		values["view_changes."+reason.String()] = c.viewChanges[reason].Load()
	}
	for outcome := range changeOutcomes {
		values["reconfigurations."+outcome.String()] = c.reconfigurations[outcome].Load()
	}
	for outcome := range changeOutcome(outcomes) {
		values["handovers."+outcome.String()] = c.handovers[outcome].Load()
	}
	c.sent.describe(values, "sent")
	c.received.describe(values, "received")
}

// Measure implements replication.Measurer.
func (r *Replica) Measure() replication.Measures {
	c := &r.counters
	values := c.all()
	c.describe(values)
	values["fsyncs"], values["log_retained_bytes"] = r.options.Storage.Syncs(), r.retained()
	values["queue_operations"], values["queue_operation_bytes"] = r.queue.load()
	values["queue_reads"], values["queue_stale_reads"] = r.reads.load(), r.stale.load()
	messages, bytes := r.rpc.requests.load()
	heartbeats, more := r.rpc.heartbeats.load()
	values["queue_messages"], values["queue_message_bytes"] = messages+heartbeats, bytes+more
	values["epoch"], values["learners"] = r.Membership().Epoch, r.rpc.peers.learnerCount()
	values["commit_heard"], values["lag"] = r.commitLag()
	values["lease"], values["transferring"] = 0, 0
	if r.awaitsSnapshot() {
		values["transferring"] = 1
	}
	if r.holdsLease() {
		values["lease"] = 1
	}
	return replication.Measures{Values: values, Histograms: map[string]replication.Histogram{"durable_write_seconds": c.durableWrites.Histogram()}}
}

// commitLag returns the highest commit index that the replica has heard of, and how far it is from applying that.
func (r *Replica) commitLag() (heard, lag uint64) {
	applied := r.raft.AppliedIndex()
	heard = max(r.counters.commitHeard.Load(), r.counters.snapshotOffered.Load(), r.raft.CommitIndex(), applied)
	return heard, heard - applied
}

// awaitsSnapshot reports whether the replica is fetching or restoring a snapshot, or is between two attempts.
func (r *Replica) awaitsSnapshot() bool {
	return r.counters.snapshotOffered.Load() > r.raft.AppliedIndex()
}

// kinds is the number of kinds of messages; 0 is for unknown ones.
const kinds = pb.RaftKind_RAFT_KIND_READ + 1

// kindCounts counts messages and their bytes by kind, separately for requests and responses.
type kindCounts [kinds]struct{ requests, responses trafficCount }

type trafficCount struct{ messages, bytes atomic.Uint64 }

func (c *kindCounts) add(m *pb.RaftMessage, bytes int) {
	kind := m.GetKind()
	if kind < 0 || kind >= kinds {
		kind = 0
	}
	of := &c[kind].requests
	if m.GetAnswer() {
		of = &c[kind].responses
	}
	of.messages.Add(1)
	of.bytes.Add(uint64(bytes))
}

func (c *kindCounts) total() (messages, bytes uint64) {
	for kind := range c {
		for _, of := range []*trafficCount{&c[kind].requests, &c[kind].responses} {
			messages += of.messages.Load()
			bytes += of.bytes.Load()
		}
	}
	return messages, bytes
}

func (c *kindCounts) describe(values map[string]uint64, direction string) {
	for kind := range c {
		name := "unknown"
		if kind > 0 {
			name = strings.TrimPrefix(pb.RaftKind(kind).String(), "RAFT_KIND_")
		}
		values["messages_"+direction+"."+name] = c[kind].requests.messages.Load()
		values["bytes_"+direction+"."+name] = c[kind].requests.bytes.Load()
		values["messages_"+direction+"."+name+"_ANSWER"] = c[kind].responses.messages.Load()
		values["bytes_"+direction+"."+name+"_ANSWER"] = c[kind].responses.bytes.Load()
	}
}
