package history

import "github.com/viewline/viewline/txn"

// Front is the former name of Primary.
//
// Deprecated: Use Primary.
type Front = Primary

// FrontOptions is the former name of PrimaryOptions.
//
// Deprecated: Use PrimaryOptions.
type FrontOptions = PrimaryOptions

// Lead is the former name of BeginTerm.
//
// Deprecated: Use BeginTerm.
type Lead = BeginTerm

// Own is the former name of AssignSlots.
//
// Deprecated: Use AssignSlots.
type Own = AssignSlots

// FormatChanges is the former name of FormatAtomicOps.
//
// Deprecated: Use FormatAtomicOps.
const FormatChanges = FormatAtomicOps

// NewFront is the former name of NewPrimary.
//
// Deprecated: Use NewPrimary.
func NewFront(state *State, options PrimaryOptions) (*Primary, error) {
	return NewPrimary(state, options)
}

// NeedsChanges is the former name of NeedsAtomicOps.
//
// Deprecated: Use NeedsAtomicOps.
func NeedsChanges(t *txn.Transaction) bool { return NeedsAtomicOps(t) }

// LeadNumber is the former name of Term.
//
// Deprecated: Use Term.
func (s *State) LeadNumber() uint64 { return s.Term() }

// LeadView is the former name of TermView.
//
// Deprecated: Use TermView.
func (s *State) LeadView() uint64 { return s.TermView() }

// Lead is the former name of StartServing.
//
// Deprecated: Use StartServing.
func (p *Primary) Lead(term uint64) bool { return p.StartServing(term) }

// Unlead is the former name of StopServing.
//
// Deprecated: Use StopServing.
func (p *Primary) Unlead() { p.StopServing() }

// Leading is the former name of Serving.
//
// Deprecated: Use Serving.
func (p *Primary) Leading() bool { return p.Serving() }

// LeadNumber is the former name of Term.
//
// Deprecated: Use Term.
func (p *Primary) LeadNumber() uint64 { return p.Term() }

// AdmitNow is the former name of AdmitShardAssigned.
//
// Deprecated: Use AdmitShardAssigned.
func (p *Primary) AdmitNow(t *txn.Transaction, placeholder txn.Timestamp, onePhase bool) (txn.Verdict, bool) {
	return p.AdmitShardAssigned(t, placeholder, onePhase)
}

// Leave is the former name of RemoveInFlight.
//
// Deprecated: Use RemoveInFlight.
func (p *Primary) Leave(term uint64, attempt txn.Attempt) { p.RemoveInFlight(term, attempt) }

// Ending is the former name of AddPendingFence.
//
// Deprecated: Use AddPendingFence.
func (p *Primary) Ending(attempt txn.Attempt) { p.AddPendingFence(attempt) }

// Ended is the former name of RemovePendingFence.
//
// Deprecated: Use RemovePendingFence.
func (p *Primary) Ended(attempt txn.Attempt) { p.RemovePendingFence(attempt) }

// Committing is the former name of AddPendingCommit.
//
// Deprecated: Use AddPendingCommit.
func (p *Primary) Committing(attempt txn.Attempt) { p.AddPendingCommit(attempt) }

// NotCommitting is the former name of RemovePendingCommit.
//
// Deprecated: Use RemovePendingCommit.
func (p *Primary) NotCommitting(attempt txn.Attempt) { p.RemovePendingCommit(attempt) }

// Silent is the former name of SetUnreachable.
//
// Deprecated: Use SetUnreachable.
func (p *Primary) Silent(shards map[txn.ShardID]bool) { p.SetUnreachable(shards) }

// Met is the former name of MaxObserved.
//
// Deprecated: Use MaxObserved.
func (p *Primary) Met() txn.Timestamp { return p.MaxObserved() }

// Meet is the former name of Observe.
//
// Deprecated: Use Observe.
func (p *Primary) Meet(ts txn.Timestamp) { p.Observe(ts) }

// RaiseSnapStamps is the former name of RecordSnapshotRead.
//
// Deprecated: Use RecordSnapshotRead.
func (p *Primary) RaiseSnapStamps(oids []string, ts txn.Timestamp) {
	p.RecordSnapshotRead(oids, ts)
}

// Stamps is the former name of ReadTimestampCount.
//
// Deprecated: Use ReadTimestampCount.
func (p *Primary) Stamps() int { return p.ReadTimestampCount() }

// Reached is the former name of SetProposedOp.
//
// Deprecated: Use SetProposedOp.
func (p *Primary) Reached(op txn.OpNumber) { p.SetProposedOp(op) }

// At is the former name of ProposedOp.
//
// Deprecated: Use ProposedOp.
func (p *Primary) At() txn.OpNumber { return p.ProposedOp() }

// Close is the former name of CloseTimestamp.
//
// Deprecated: Use CloseTimestamp.
func (p *Primary) Close(threshold txn.Timestamp) { p.CloseTimestamp(threshold) }
