package vr

import (
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/replication/internal/telemetry"
	"github.com/viewline/viewline/replication/vr/core"
)

// counters are totals since Open. The storage counts fsyncs. Counting takes no lock and allocates nothing.
type counters struct {
	sent, received               kindCounts
	refused                      refusals
	messagesDropped              atomic.Uint64
	viewChanges                  [viewChangeReasons]atomic.Uint64
	entriesPersisted             atomic.Uint64
	durableWrites                telemetry.Distribution
	operationsApplied, overloads atomic.Uint64
	// Checkpoints written from this replica's own state, checkpoints fetched from others, and checkpoints that others
	// fetched from here.
	checkpointsBegun, checkpoints, checkpointBytes   atomic.Uint64
	fetchesBegun, fetches, fetchesFailed, fetchBytes atomic.Uint64
	serves, serveBytes                               atomic.Uint64
	// Files that local checkpoints wrote, and files that they took over from earlier checkpoints.
	filesCreated, filesKept atomic.Uint64
	// Resumed fetches, fetches abandoned for a newer checkpoint, and refused chunks. fetchDone and fetchTotal are the
	// progress of the current fetch, or 0.
	fetchResumes, fetchesReplaced, chunksRefused atomic.Uint64
	fetchDone, fetchTotal                        atomic.Uint64
	// State transfers that consist of log entries only, without a checkpoint.
	transfersBegun, transfersEnded, transferEntries atomic.Uint64
	// handovers counts the requested handovers by outcome; index 0 counts refusals.
	handovers [core.HandoverUnknown + 1]atomic.Uint64
	// reconfigurations counts the requested reconfigurations in the same way. epochsEntered counts all epochs that the
	// replica entered, however it learned of them.
	reconfigurations [core.ReconfigurationUnknown + 1]atomic.Uint64
	epochsEntered    atomic.Uint64
	// damages counts damaged parts found in the storage, repairs the completed recoveries from damage.
	damages, repairs atomic.Uint64
	// forced is how often an operator has forced this replica since its storage was created.
	forced atomic.Uint64
	// Reads served under a lease and by a round of messages, and leases granted to primaries.
	readsByLease, readsByRound, leasesGranted atomic.Uint64
	// Stale reads that were served at once, served after waiting, and cancelled.
	staleAtOnce, staleWaited, staleTooOld atomic.Uint64
	// commitHeard is the largest commit-number received from any replica.
	commitHeard atomic.Uint64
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
		"messages_refused":             c.refused.total(),
		"messages_dropped":             c.messagesDropped.Load(),
		"view_changes":                 viewChanges,
		"entries_persisted":            c.entriesPersisted.Load(),
		"operations_applied":           c.operationsApplied.Load(),
		"checkpoints":                  c.checkpoints.Load(),
		"checkpoint_fetches":           c.fetches.Load(),
		"checkpoint_fetch_resumes":     c.fetchResumes.Load(),
		"checkpoint_fetch_done_bytes":  c.fetchDone.Load(),
		"checkpoint_fetch_total_bytes": c.fetchTotal.Load(),
		"reads.lease":                  c.readsByLease.Load(),
		"reads.round":                  c.readsByRound.Load(),
		"overloads":                    c.overloads.Load(),
		"damages":                      c.damages.Load(),
		"repairs":                      c.repairs.Load(),
		"forced":                       c.forced.Load(),
	}
}

// Measure implements replication.Measurer.
func (r *Replica) Measure() replication.Measures {
	c := &r.counters
	values := c.all()
	values["fsyncs"] = r.options.Storage.Syncs()
	for _, count := range []struct {
		name  string
		value *atomic.Uint64
	}{
		{"checkpoints_begun", &c.checkpointsBegun},
		{"checkpoint_bytes", &c.checkpointBytes},
		{"checkpoint_files_created", &c.filesCreated},
		{"checkpoint_files_kept", &c.filesKept},
		{"checkpoint_fetches_begun", &c.fetchesBegun},
		{"checkpoint_fetches_failed", &c.fetchesFailed},
		{"checkpoint_fetch_bytes", &c.fetchBytes},
		{"checkpoint_fetches_replaced", &c.fetchesReplaced},
		{"checkpoint_chunks_refused", &c.chunksRefused},
		{"checkpoint_serves", &c.serves},
		{"checkpoint_serve_bytes", &c.serveBytes},
		{"transfers_begun", &c.transfersBegun},
		{"transfers_ended", &c.transfersEnded},
		{"transfer_entries", &c.transferEntries},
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
	for outcome := range c.handovers {
		values["handovers."+handoverLabel(core.HandoverOutcome(outcome))] = c.handovers[outcome].Load()
	}
	for outcome := range c.reconfigurations {
		values["reconfigurations."+reconfigurationLabel(core.ReconfigurationOutcome(outcome))] = c.reconfigurations[outcome].Load()
	}
	c.sent.describe(values, "sent")
	c.received.describe(values, "received")
	c.refused.describe(values)
	r.mailbox.describe(values)
	values["checkpoints_held"] = uint64(r.checkpointServer.count())
	r.mu.Lock()
	transferring, lease := r.status.Transferring || r.restoring.Load(), r.lease
	values["epoch"], values["learners"] = uint64(r.status.Epoch), uint64(r.status.Learners)
	r.mu.Unlock()
	values["commit_heard"] = r.describeLag(values)
	values["transferring"], values["lease"] = oneIf(transferring), oneIf(lease)
	return replication.Measures{Values: values, Histograms: map[string]replication.Histogram{"durable_write_seconds": c.durableWrites.Histogram()}}
}

func oneIf(condition bool) uint64 {
	if condition {
		return 1
	}
	return 0
}

// countReads counts the reads that one core.Read completes.
func (c *counters) countReads(result core.Read, count int) {
	switch {
	case result.Lease:
		c.readsByLease.Add(uint64(count))
	case result.OK:
		c.readsByRound.Add(uint64(count))
	}
}

func (c *counters) countGrant(m *core.Message) {
	if m.Kind == core.KindCommitOK && m.Lease > 0 {
		c.leasesGranted.Add(1)
	}
}

// describe adds the sizes of the queues. Operations and reads count until they complete.
func (m *mailbox) describe(values map[string]uint64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	values["queue_operations"], values["queue_operation_bytes"] = uint64(m.operations), uint64(m.operationBytes)
	values["queue_reads"], values["queue_stale_reads"] = uint64(m.reads), uint64(m.stale)
	values["queue_messages"], values["queue_message_bytes"] = uint64(len(m.work.messages)), uint64(m.messageBytes)
}

// lastKind is the last kind of message known to this version.
const lastKind = core.KindNewCommitted

// kindCounts count messages and their bytes by kind. Index 0 is for unknown kinds, which the core refuses.
type kindCounts [lastKind + 1]struct{ messages, bytes atomic.Uint64 }

func (c *kindCounts) add(kind core.Kind, bytes int) {
	if kind > lastKind {
		kind = 0
	}
	c[kind].messages.Add(1)
	c[kind].bytes.Add(uint64(bytes))
}

func (c *kindCounts) total() (messages, bytes uint64) {
	for kind := range c {
		messages += c[kind].messages.Load()
		bytes += c[kind].bytes.Load()
	}
	return messages, bytes
}

func (c *kindCounts) describe(values map[string]uint64, direction string) {
	for kind := range c {
		name := "unknown"
		if kind > 0 {
			name = core.Kind(kind).String()
		}
		values["messages_"+direction+"."+name] = c[kind].messages.Load()
		values["bytes_"+direction+"."+name] = c[kind].bytes.Load()
	}
}

// describeLag adds how far the replica is behind, and returns the highest commit-number that it has heard of.
func (r *Replica) describeLag(values map[string]uint64) (heard uint64) {
	applied := r.applied.Load()
	heard = max(r.counters.commitHeard.Load(), applied)
	values["lag"] = heard - applied
	if age, known := r.age(); known {
		values["state_age_milliseconds"] = uint64(age.Milliseconds())
	}
	return heard
}

// viewChangeReason is why a replica moved to a later view.
type viewChangeReason uint8

const (
	// primaryLost: a majority had lost the primary, or the previous view change had failed.
	primaryLost viewChangeReason = iota
	// higherView: another replica was in that view already.
	higherView
	// ownRestart: the replica was its old view's primary when it stopped; it never continues in that view.
	ownRestart
	// overtaken: a checkpoint from another replica contradicts this primary's log.
	overtaken
	// handedOver: this primary left its view to hand over its role.
	handedOver
	// firstView: the replica was in no view before.
	firstView
	// newEpoch: a new epoch has begun, which has its own first view.
	newEpoch
	viewChangeReasons
)

// String returns the reason as a label.
func (r viewChangeReason) String() string {
	return [viewChangeReasons]string{
		primaryLost: "primary_lost", higherView: "higher_view", ownRestart: "restart", overtaken: "overtaken", handedOver: "handover",
		firstView: "first_view", newEpoch: "epoch",
	}[r]
}

// reasonForMessage returns the likely reason for a view change that a message caused.
func reasonForMessage(kind core.Kind) viewChangeReason {
	if kind == core.KindProbeOK {
		return primaryLost // it completed a majority
	}
	return higherView
}

// refusalReason says what is wrong with a message that no correct member would send.
type refusalReason uint8

const (
	refusedMalformed refusalReason = iota
	refusedEpoch
	refusedUnknownPeer
	refusedView
	refusedIncarnation
	refusedInvalid
	refusalReasons
)

// String returns the reason as a label.
func (r refusalReason) String() string {
	return [refusalReasons]string{
		refusedMalformed:   "malformed",
		refusedEpoch:       "epoch",
		refusedUnknownPeer: "stranger",
		refusedView:        "view",

		refusedIncarnation: "stale_incarnation",
		refusedInvalid:     "invalid",
	}[r]
}

func reasonForRefusal(err error) refusalReason {
	for reason, target := range map[refusalReason]error{
		refusedMalformed: errMalformed, refusedEpoch: errEpoch, refusedUnknownPeer: core.ErrUnknownPeer, refusedView: core.ErrViewNumber,
		refusedIncarnation: core.ErrIncarnation,
	} {
		if errors.Is(err, target) {
			return reason
		}
	}
	return refusedInvalid
}

// refusals counts refused messages by reason.
type refusals [refusalReasons]atomic.Uint64

func (r *refusals) total() (sum uint64) {
	for reason := range r {
		sum += r[reason].Load()
	}
	return sum
}

func (r *refusals) describe(values map[string]uint64) {
	for reason := range r {
		values["messages_refused."+refusalReason(reason).String()] = r[reason].Load()
	}
}

// refuse counts a refused message and logs a warning, at most once a minute per sender and reason. A wrong epoch causes
// no warning, because members normally enter an epoch at different times.
func (r *Replica) refuse(from core.ReplicaID, err error) {
	reason := reasonForRefusal(err)
	attributes := []any{"group", r.options.Group, "replica", r.options.Self, "from", from, "reason", reason.String(), "detail", err}
	if reason == refusedEpoch {
		r.options.Logger.Debug("message of another epoch", attributes...)
	} else {
		r.notices.Warn("message refused", fmt.Sprint(reason, " ", from), attributes...)
	}
	r.counters.refused[reason].Add(1)
}
