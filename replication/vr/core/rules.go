package core

import "github.com/viewline/viewline/internal/base/omit"

// The safety rules that protect committed operations. A mutation test disables one of them through Config.Omit and
// checks that the resulting failure is detected (docs/internals/MUTATIONS.md).
const (
	// RulePrepareOKDurable: a backup sends PREPAREOK only after its log is durable up to that op-number.
	RulePrepareOKDurable omit.Rule = iota
	// RuleViewDurable: a view-number is durable before any message of that view is sent.
	RuleViewDurable
	// RuleNeverResume: a restarted primary never resumes the view that it led.
	RuleNeverResume
	// RuleLink: a log suffix is appended only if both logs have the same entry just before it.
	RuleLink
	// RuleLogChoice: the new primary chooses the log with the largest last-normal view, not the longest log.
	RuleLogChoice
	// RuleStartViewOnce: a replica that is already normal in a view ignores that view's STARTVIEW.
	RuleStartViewOnce
	// RuleOneDoViewChange: only one DOVIEWCHANGE per replica counts towards the quorum.
	RuleOneDoViewChange
	// RuleNoGap: a backup acknowledges no entry after a gap in its log.
	RuleNoGap
	// RuleKeepBeforeTransfer: a state transfer does not truncate the log before the new entries have arrived.
	RuleKeepBeforeTransfer
	// RuleNewStateAsked: a NEWSTATE is accepted only as the response to the pending GETSTATE.
	RuleNewStateAsked
	// RulePrepareOKView: a PREPAREOK counts only in its own view.
	RulePrepareOKView
	// RulePrepareView: a PREPARE of a later view is not appended; it starts a state transfer.
	RulePrepareView
	// RuleWholeInherited: a replica becomes normal in a view only when it has the whole log that the view inherited.
	RuleWholeInherited
	// RuleReadRound: a read without a lease waits for a quorum to confirm a round that started after the read arrived.
	RuleReadRound
	// RuleInheritedLogCommitted: a primary leads only after a quorum of its own view has acknowledged the inherited
	// log.
	RuleInheritedLogCommitted
	// RuleCheckQuorum: a primary that loses contact with a quorum stops leading.
	RuleCheckQuorum
	// RuleProbe: a timeout starts a view change only if a majority has lost contact with the primary.
	RuleProbe
	// RuleRecover: a replica that may have lost acknowledged operations recovers before it participates.
	RuleRecover
	// RuleRecoveringTakesNoPart: a recovering replica joins no view change and acknowledges nothing.
	RuleRecoveringTakesNoPart
	// RuleRecoveryQuorum: recovery needs responses from f+1 other replicas.
	RuleRecoveryQuorum
	// RuleRecoveryPrimary: a replica recovers the log of the primary of the largest view among the responses.
	RuleRecoveryPrimary
	// RuleRecoveryLeastView: a replica never recovers into a view below one that it has promised.
	RuleRecoveryLeastView
	// RuleRecoveryNonce: recovery counts only responses with the nonce of the current attempt.
	RuleRecoveryNonce
	// RuleRecoveryHash: a recovered log reaches the end of the primary's log and has the same hash there.
	RuleRecoveryHash
	// RuleHandoverFinished: a primary hands over only after it has applied all accepted proposals and the successor has
	// them.
	RuleHandoverFinished
	// RuleRepair: a replica with a damaged log or checkpoint recovers before it participates.
	RuleRepair
	// RuleLeaseGrant: a backup joins no view change while a lease that it granted is valid.
	RuleLeaseGrant
	// RuleLeaseAfterStart: a restarted backup joins no view change until any lease that it may have granted has
	// expired.
	RuleLeaseAfterStart
	// RuleLeaseQuorum: a lease needs grants from f backups.
	RuleLeaseQuorum
	// RuleLeaseFromSending: a lease starts when the primary sent the COMMIT that requested it.
	RuleLeaseFromSending
	// RuleLeaseMargin: the primary shortens a granted lease by a margin for clock drift.
	RuleLeaseMargin
	// RuleLeaseLeads: only a leading primary holds a lease.
	RuleLeaseLeads
	// RuleLeaseDropped: a primary drops its lease when it leaves its view or stops leading.
	RuleLeaseDropped
	// RuleLeaseClock: a lease is checked against a clock reading taken after the request arrived.
	RuleLeaseClock
	// RuleReconfigurationIsLast: nothing follows a RECONFIGURATION in its epoch.
	RuleReconfigurationIsLast
	// RuleOneReconfiguration: no RECONFIGURATION is proposed while another one is uncommitted.
	RuleOneReconfiguration
	// RuleEpochIsCommitted: an epoch begins only when the old group has committed its RECONFIGURATION.
	RuleEpochIsCommitted
	// RuleLearnersReady: a learner becomes a member only if it is reachable and has reached the primary's checkpoint.
	RuleLearnersReady
	// RuleNextQuorum: a quorum of the next epoch is ready before the RECONFIGURATION is proposed.
	RuleNextQuorum
	// RuleEpochOfMessage: a message counts only in its own epoch.
	RuleEpochOfMessage
	// RuleEpochDurable: an epoch is durable before any message of that epoch is sent.
	RuleEpochDurable
	// RuleOldMembersStay: a removed member keeps running until f'+1 new members have started the epoch.
	RuleOldMembersStay
	// RuleLearnCommitted: a non-member receives only committed entries.
	RuleLearnCommitted
	// RuleIDsAreNew: a new member never reuses the id of an earlier member.
	RuleIDsAreNew
	// RuleIncarnation: an earlier incarnation of a member is no member, and its messages are refused.
	RuleIncarnation
	// RuleWipedNeedsIncarnation: a replica that lost its storage participates only in an epoch that names its new
	// incarnation.
	RuleWipedNeedsIncarnation
	// RuleStaleConfirmed: the primary echoes a clock reading only after confirming that it was still primary when the
	// reading arrived.
	RuleStaleConfirmed
	// RuleStaleRound: a round confirms only the clock readings that arrived before it started.
	RuleStaleRound
	// RuleStaleLeads: a primary echoes clock readings only after it has committed the inherited log.
	RuleStaleLeads
	// RuleStaleClock: a replica accepts only echoed readings of its current clock.
	RuleStaleClock
	// RuleStaleFromStamp: the age of the state is measured from the clock reading, not from the arrival of its echo.
	RuleStaleFromStamp
	// RuleStaleApplied: the freshness of the state depends on what is applied, not on what is known to be committed.
	RuleStaleApplied
	// RuleStaleMargin: an age includes the margin for the fastest clock of the group.
	RuleStaleMargin
	// RuleWitnessNeverLeads: the primary of a view is an active member.
	RuleWitnessNeverLeads
	// RuleWitnessKeeps: a witness keeps the entries above the lowest checkpoint of the active members.
	RuleWitnessKeeps
	// RuleWitnessBase: a witness that lost acknowledged entries restarts its log where the active members' logs begin.
	RuleWitnessBase
	// RuleActivesKeep: in a group with a witness, active members keep their logs back to the same checkpoint as the
	// witness.
	RuleActivesKeep
	// RuleActivesBegin: a removed member keeps running until enough active members have started the epoch.
	RuleActivesBegin
	// RuleActivesReady: a membership with a witness needs enough ready active members that every quorum contains one.
	RuleActivesReady
	// RuleFloorStands: a witness drops no entry that a new member may lack, from the proposal of a RECONFIGURATION
	// until all active members of the new epoch have reported a checkpoint in it.
	RuleFloorStands
	// RuleOwnLogDurable: only the durable part of the primary's own log counts towards a quorum.
	RuleOwnLogDurable
	// RuleWitnessOwn: a witness keeps its own entries if another log begins above them.
	RuleWitnessOwn
	// RuleOldStorageStops: a replica whose storage is older than what it reported to others stops, and does not count
	// in a view change.
	RuleOldStorageStops
	// RuleArchiveCommitted: stored entries are served only if the storage has the entry at which the log in memory
	// begins.
	RuleArchiveCommitted
	// RuleArchiveBelowLog: a response from the archive ends where the log in memory begins, since later entries may
	// change.
	RuleArchiveBelowLog
	// RuleAdoptCommitted: an unfinished state transfer moves only committed entries to the log.
	RuleAdoptCommitted
	// RuleAdoptKeepsSuffix: an unfinished state transfer never makes the log shorter.
	RuleAdoptKeepsSuffix
	// RuleAdoptInView: a replica leaves all earlier views before it adopts a part of a later view's log.
	RuleAdoptInView
)
