package group

import (
	"encoding/json"
	"fmt"
	"io"
	"math/bits"
	"strings"
	"text/tabwriter"

	"github.com/viewline/viewline/replication/vr/core"
)

// Event is a fault or a protocol event that the simulation is expected to reach. Coverage counts each one.
type Event int

// The faults, followed by the protocol events.
const (
	EventMessageLost Event = iota
	EventMessageDuplicated
	EventMessageLate
	EventSlowLinks
	EventSlowAnswer // a NEWSTATE over slow links
	EventMessageBlocked
	EventMessageClogged
	EventClogOverflowed
	EventMessageStarved
	EventPartitionSymmetric
	EventPartitionOneWay
	EventPrimaryIsolated
	EventCrash
	EventCrashOfPrimary
	EventCrashOfAll
	EventCrashBeforeReady
	EventCrashAmongEarlySends
	EventCrashBeforeWrite
	EventCrashBeforeSync
	EventCrashBeforeLateSends
	EventCrashAmongLateSends
	EventCrashBeforeFetch
	EventCrashBeforeApply
	EventCrashBeforeAnswer
	EventCrashBeforeAdvance
	EventCrashDuringCheckpoint
	EventCrashDuringTransfer
	EventWritesLostAtCrash
	EventWritesKeptAtCrash
	EventPause
	EventClockStopped
	EventClocksDrift
	EventSlowWrite
	EventDeferred
	EventInboxOverflowed
	EventInputsGathered
	EventRestart
	EventRestartInViewChange
	EventRestartOfPrimary
	EventRestartAboveLog
	EventTransferLost
	EventTransferDone
	EventCrashAfterInstall
	EventChunkTaken
	EventChunkRefused
	EventPartCut           // a partial checkpoint is truncated at a damaged chunk
	EventTransferGoesOn    // a transfer resumes with the same source
	EventTransferElsewhere // a transfer resumes with another source
	EventTransferAfterRestart
	EventTransferAnew // a transfer restarts from the first chunk
	EventCheckpointGone
	EventHoldingBusy
	EventHeldReleased
	EventHeldExpired
	EventLogHeld
	EventCleanStop
	EventCrashSpared // a clean shutdown replaces a crash that would exceed f
	EventRestartClean
	EventPrimaryFrozen
	EventHandoverAsked
	EventHandoverRefused
	EventHandoverDone
	EventHandoverGivenUp
	EventHandoverOvertaken
	EventEntriesSpoiled // log entries are damaged on disk
	EventCheckpointSpoiled
	EventRestartBeforeRepair
	EventRepaired

	EventPrepareSent
	EventPrepareOKSent
	EventCommitSent
	EventCommitOKSent
	EventStartViewChangeSent
	EventDoViewChangeSent
	EventStartViewSent
	EventGetStateSent
	EventNewStateSent
	EventProbeSent
	EventProbeAgreed
	EventProbeRefused
	EventRecoverySent
	EventRecoveryResponseSent
	EventPrepareResent
	EventStartViewChangeResent
	EventDoViewChangeResent
	EventStartViewResent
	EventStateWantedSameView
	EventStateWantedLaterView
	EventStateWantedInViewChange
	EventStateWantedRecovering
	EventRecoveryBegun
	EventRecoveryAnew
	EventRecoveryRaisesView
	EventRecovered
	EventRecoveredByOwnLog
	EventRecoveredByEntries
	EventRecoveredByCheckpoint
	EventCheckpointWanted
	EventCheckpointCreated
	EventViewEntered
	EventViewAbandoned
	EventLed
	EventSteppedDown
	EventLogTruncatedAbove
	EventLogTruncatedBelow
	EventInheritedCommitted
	EventCommitted
	EventAcknowledged
	EventProposalDropped
	EventNotPrimaryRefused
	EventOverloadRefused
	EventReadOK
	EventReadFailed
	EventReadRefused
	EventReadByLease
	EventReadByRound
	EventStaleReadAsked
	EventStaleReadFresh
	EventStaleReadWaited
	EventStaleReadTooOld
	EventStaleReadUnknown
	EventStaleReadRefused
	EventStaleReadCutOff
	EventStaleReadTooOldCutOff
	EventStaleReadNewView
	EventStaleReadNotNormal
	EventStaleReadAtPrimary
	EventGrantHeldBack
	EventOldPrimaryAsked
	EventFormerPrimaryAsked
	EventGroupOfOne
	EventGroupOfSeven
	EventGroupInAsync
	EventGroupInMemory
	EventGroupWithLeases
	EventHealed
	EventLeftDead
	EventLeftAlone
	EventLeftDeaf      // a replica permanently receives nothing
	EventLeftMute      // a replica's messages are permanently dropped
	EventCalm          // the stability phase
	EventCalmDisturbed // the same, with a backup that cannot hear the primary
	EventStayedStopped
	EventForced
	EventForcedWithWitness
	EventForceDiscarded
	EventForceLost
	EventForceLostNothing
	EventSmooth   // the handover phase
	EventNewcomer // a learner starts
	EventReconfigurationDry
	EventReconfigurationBusy
	EventReconfigurationSenseless
	EventNewcomerNotReady
	EventNextQuorumMissing
	EventGrow
	EventShrink
	EventReplace
	EventReplaceAll
	EventPrimaryRemoved
	EventShrinkToOne
	EventEpoch
	EventReconfigurationDone
	EventReconfigurationOvertaken
	EventReconfigurationUnknown
	EventStartEpochSent
	EventEpochStartedSent
	EventGetCommittedSent
	EventNewCommittedSent
	EventEnteredByCommit
	EventEnteredByLearning
	EventEnteredByCheckpoint
	EventEnteredOverTwo
	EventEnteredAsNewcomer
	EventEnteredRecovering
	EventLeft
	EventLeftShutDown
	EventRestartLeaving
	EventRestartByCheckpointsEpoch
	EventRecoveredByEpoch
	EventDiskWiped
	EventDiskRolledBack
	EventLifeRaised // a reconfiguration raises a member's incarnation
	EventEnteredInLaterLife
	EventStaleRefused // a message of an earlier incarnation is rejected
	EventEarlierLifeStarted
	EventOutlived // an earlier incarnation learns that it was replaced
	EventGroupWithWitness
	EventWitnessGoesOn
	EventWitnessBegins
	EventWitnessDecides
	EventStateWantedOfWitness
	EventEnteredAsWitness

	eventCount
)

// String returns the event's name. The names are JSON keys, so they must not change.
func (e Event) String() string {
	if e >= 0 && e < eventCount {
		return eventNames()[e]
	}
	return fmt.Sprintf("event %d", int(e))
}

func eventNames() [eventCount]string {
	return [eventCount]string{
		"message lost", "message duplicated", "message late", "slow links", "NEWSTATE over slow links", "message blocked", "message held by a clog",
		"clog overflowed", "message of a starved kind lost", "partition, symmetric", "partition, one-way", "primary isolated", "crash",
		"crash of a primary", "crash of all", "crash before a Ready", "crash among early sends",
		"crash before write", "crash before sync", "crash before late sends", "crash among late sends",
		"crash before fetch", "crash before apply", "crash before answers", "crash before Advance",
		"crash during checkpoint", "crash during transfer", "writes lost at crash", "writes kept at crash",
		"pause", "clock stopped", "clocks drift", "slow write", "write behind the replica", "inbox overflowed", "inputs gathered", "restart",
		"restart in view change", "restart of a primary", "restart with checkpoint above log",
		"transfer lost", "transfer done", "crash after install",
		"chunk taken", "chunk refused", "part of a checkpoint cut at a restart", "transfer goes on with the same replica",
		"transfer goes on with another", "transfer goes on after a restart", "transfer begins anew", "checkpoint gone",
		"no place to hold a checkpoint", "held checkpoint let go", "held checkpoint expired", "log kept above a held checkpoint",
		"clean stop", "clean stop in place of a crash too many", "restart after a clean stop",
		"primary frozen", "handover asked", "handover refused", "handover done", "handover given up", "handover overtaken",
		"entries spoiled", "checkpoint spoiled", "restart before a repair was durable", "repaired",
		"PREPARE", "PREPAREOK", "COMMIT", "COMMITOK", "STARTVIEWCHANGE", "DOVIEWCHANGE", "STARTVIEW",
		"GETSTATE", "NEWSTATE", "PROBE", "probe agreed", "probe refused",
		"RECOVERY", "RECOVERYRESPONSE", "PREPARE resent",
		"STARTVIEWCHANGE resent", "DOVIEWCHANGE resent", "STARTVIEW resent", "state wanted, same view",
		"state wanted, later view", "state wanted in view change", "state wanted recovering", "recovery begun",
		"recovery begun anew", "recovery raises a view", "recovered", "recovered by its own log", "recovered by entries", "recovered by checkpoint", "checkpoint wanted",
		"checkpoint created", "view entered", "view abandoned", "led", "stepped down by check-quorum",
		"log truncated above", "log truncated below", "inherited operation committed", "committed",
		"acknowledged", "proposal dropped", "proposal refused, not primary", "proposal refused, overload",
		"read ok", "read failed", "read refused",
		"read answered by a lease", "read answered by a round",
		"stale read asked", "stale read answered at once", "stale read answered after waiting", "stale read too old", "stale read of unknown age",
		"stale read refused", "stale read answered at a cut-off replica", "stale read too old at a cut-off replica",
		"stale read answered in a later view", "stale read at a replica that is not normal", "stale read at a primary",
		"view change held back by a grant", "old primary asked", "former primary asked", "group of one", "group of seven", "group in async", "group in memory", "group with leases", "healed",
		"left dead", "left alone", "left deaf", "left mute",
		"calm watched", "calm with a backup that misses its primary", "stayed stopped", "forced", "forced with a witness", "force that discards a witness's log", "force that lost something", "force that lost nothing", "handed over while it worked",
		"newcomer started", "reconfiguration only tried", "reconfiguration refused, one under way", "reconfiguration refused, senseless",
		"reconfiguration refused, newcomer not ready", "reconfiguration refused, no quorum next", "change: only newcomers",
		"change: only leavers", "change: both", "change: everybody", "change: the primary leaves", "change: to one member",
		"epoch", "reconfiguration done", "reconfiguration overtaken", "reconfiguration's fate unknown",
		"STARTEPOCH", "EPOCHSTARTED", "GETCOMMITTED", "NEWCOMMITTED", "epoch entered by its own log", "epoch entered by what it learnt",
		"epoch entered by checkpoint", "epoch entered over others", "epoch entered by a newcomer", "epoch entered while recovering",
		"left", "shut down after it left", "restart of one who leaves", "restart into the epoch of a checkpoint", "recovered by an epoch",
		"disk wiped", "disk rolled back", "change: a later life of a member", "epoch entered in a later life", "message of an earlier life refused",
		"earlier life started again", "earlier life hears that it is over",
		"group with a witness", "witness goes on from a checkpoint of the others", "witness begins at a checkpoint of another",
		"committed by a witness's acknowledgement", "state wanted of a witness in view change", "epoch entered by a new witness",
	}
}

// Coverage counts events, for one seed or for many.
type Coverage [eventCount]uint64

func (c *Coverage) count(e Event) { c[e]++ }

// Add adds the counts of other.
func (c *Coverage) Add(other *Coverage) {
	for e := range c {
		c[e] += other[e]
	}
}

// Missing returns the events that never happened.
func (c *Coverage) Missing() []Event {
	var missing []Event
	for e := range c {
		if c[e] == 0 {
			missing = append(missing, Event(e))
		}
	}
	return missing
}

// MarshalJSON writes the counts by name.
func (c *Coverage) MarshalJSON() ([]byte, error) {
	counts := make(map[string]uint64, len(c))
	for e := range c {
		counts[Event(e).String()] = c[e]
	}
	return json.Marshal(counts)
}

// glossaryTerms translates the names of events, which are frozen as JSON keys, into the terms of the glossary.
func glossaryTerms() *strings.Replacer {
	return strings.NewReplacer(
		"earlier life hears that it is over", "superseded incarnation notified",
		"earlier life", "earlier incarnation",
		"later life", "later incarnation",
		"newcomer", "learner",
		"only leavers", "only removals",
		"everybody", "all members",
		"goes on", "resumes",
		"begins anew", "restarts",
		"begun anew", "restarted",
		"let go", "released",
		"spoiled", "corrupted",
		"given up", "abandoned",
		"senseless", "invalid",
		"only tried", "dry run",
		"fate", "outcome",
		"what it learnt", "fetched entries",
		"one who leaves", "a departing member",
		"wanted", "requested",
		"left deaf", "left unable to receive",
		"left mute", "left unable to send",
		"calm watched", "fault-free phase checked",
		"calm with", "fault-free phase with",
	)
}

// WriteTable writes one line for each event: its total count, and the count per thousand seeds.
func (c *Coverage) WriteTable(w io.Writer, seeds uint64) error {
	terms := glossaryTerms()
	table := tabwriter.NewWriter(w, 0, 0, 2, ' ', tabwriter.AlignRight)
	for e := range c {
		fmt.Fprintf(table, "%s\t%d\t%.1f per 1000 seeds\t\n", terms.Replace(Event(e).String()), c[e],
			float64(c[e])*1000/float64(max(seeds, 1)))
	}
	return table.Flush()
}

// lastSent records the latest messages from one replica to another, to detect retransmissions.
type lastSent struct {
	view    [core.KindNewCommitted + 1]core.ViewNumber
	prepare core.OpNumber
}

// coverSent counts a message, and whether it is a retransmission.
func (s *simulation) coverSent(h *host, m *core.Message) {
	kinds := [...]Event{
		core.KindPrepare: EventPrepareSent, core.KindPrepareOK: EventPrepareOKSent, core.KindCommit: EventCommitSent,
		core.KindCommitOK: EventCommitOKSent, core.KindStartViewChange: EventStartViewChangeSent,
		core.KindDoViewChange: EventDoViewChangeSent, core.KindStartView: EventStartViewSent,
		core.KindGetState: EventGetStateSent, core.KindNewState: EventNewStateSent, core.KindProbe: EventProbeSent,
		core.KindProbeOK: EventProbeRefused, core.KindRecovery: EventRecoverySent,
		core.KindRecoveryResponse: EventRecoveryResponseSent, core.KindStartEpoch: EventStartEpochSent,
		core.KindEpochStarted: EventEpochStartedSent, core.KindGetCommitted: EventGetCommittedSent,
		core.KindNewCommitted: EventNewCommittedSent,
	}
	if int(m.Kind) >= len(kinds) || int(m.To) > len(s.hosts) {
		return
	}
	kind := kinds[m.Kind]
	if m.Kind == core.KindProbeOK && m.Agree {
		kind = EventProbeAgreed
	}
	s.covered.count(kind)
	before := &h.sent[m.To-1]
	again := before.view[m.Kind] == m.View && m.View > 0
	before.view[m.Kind] = m.View
	switch m.Kind {
	case core.KindPrepare:
		if again && m.First <= before.prepare {
			s.covered.count(EventPrepareResent)
		}
		before.prepare = m.First
	case core.KindStartViewChange:
		s.countIf(again, EventStartViewChangeResent)
	case core.KindDoViewChange:
		s.countIf(again, EventDoViewChangeResent)
	case core.KindStartView:
		s.countIf(again, EventStartViewResent)
	case core.KindGetState:
		s.coverGetState(h, m)
	case core.KindRecovery:
		s.countIf(h.lastNonce != 0 && h.lastNonce != m.Nonce, EventRecoveryAnew)
		if h.lastNonce != m.Nonce {
			h.lastNonce, h.responders = m.Nonce, 0
		}
	case core.KindRecoveryResponse:
		if requester := s.hosts[m.To-1]; requester.lastNonce == m.Nonce {
			requester.responders |= 1 << h.number
		}
	default:
	}
}

func (s *simulation) coverGetState(h *host, m *core.Message) {
	status := h.replica.ProtocolState()
	switch {
	case status.Status == core.StatusRecovering:
		h.requestedState = true
		s.covered.count(EventStateWantedRecovering)
	case status.Status == core.StatusViewChange:
		s.countIf(s.hosts[m.To-1].witness, EventStateWantedOfWitness)
		s.covered.count(EventStateWantedInViewChange)
	case m.View > status.View:
		s.covered.count(EventStateWantedLaterView)
	default:
		s.covered.count(EventStateWantedSameView)
	}
}

func (s *simulation) countIf(happened bool, e Event) {
	if happened {
		s.covered.count(e)
	}
}

// coverRecovery counts how a replica starts again.
func (s *simulation) coverRecovery(h *host) {
	h.lastNonce, h.responders, h.requestedState, h.installed = 0, 0, false, false
	s.countIf(h.disk.clean, EventRestartClean)
	s.countIf(h.replica.Status().Status == core.StatusRecovering, EventRecoveryBegun)
}

// recovered checks and counts the end of a recovery. It is called after a whole Ready, so that the disk is complete
// too.
func (s *simulation) recovered(h *host) {
	if !h.lossy || h.status.Status == core.StatusRecovering || h.lacksItsEpoch() {
		return
	}
	h.lossy = false
	s.trace(h, "has recovered")
	// A replica needs no responses in an epoch in which it has made no promise.
	entered := h.status.Epoch > h.lostIn
	if answered := bits.OnesCount64(h.responders); answered <= (len(h.status.Members)-1)/2 && !entered && h.status.Status <= core.StatusStopped && !s.options.OutcomesOnly {
		s.violated(claimRecoveryQuorum, "r%d recovers in view %d with %d responses", h.id, h.status.View, answered)
	}
	s.covered.count(EventRecovered)
	switch {
	case entered:
		s.covered.count(EventRecoveredByEpoch)
	case h.installed:
		s.covered.count(EventRecoveredByCheckpoint)
	case h.requestedState:
		s.covered.count(EventRecoveredByEntries)
	default:
		s.covered.count(EventRecoveredByOwnLog)
	}
}
