package core

import (
	"errors"
	"fmt"
)

// A replica whose disk was rolled back to an old copy has forgotten what it acknowledged and promised. It cannot detect
// that alone, but other members can. Within one incarnation and epoch, a replica's durable state only advances: the
// view and the last-normal view increase, and the log of one view only grows. Members therefore record the durable
// state that each peer has reported, and echo it in their messages to that peer. The peer compares the echo with its
// current state, so the order and age of messages do not matter. A replica that is behind its own earlier report stops.
//
// The records are kept only in memory, so a rollback can go undetected. ReplacedError covers that case.

// RejoinHint tells an operator, in error messages, how a replica that has lost its promises can rejoin its group.
const RejoinHint = "viewline init --join GROUP --replica ID (in a program of your own: an empty storage, and vr.Options with Joining and a larger Incarnation)"

// ErrForgotten matches every ForgottenError.
var ErrForgotten = errors.New("the storage is an old copy")

// ForgottenError means that the replica's storage is older than a state that the replica reported to another member.
type ForgottenError struct {
	// By is that member, Said the reported state, and Has the current state.
	By        ReplicaID
	Said, Has DurableState
}

// Error gives both states, and what an operator can do.
func (e *ForgottenError) Error() string {
	return fmt.Sprintf("%v: it is at %v, but replica %d has seen this replica at %v. A replica that has lost acknowledged state "+
		"cannot participate. Start it from its newest directory, or rejoin it with a new directory: %s",
		ErrForgotten, e.Has, e.By, e.Said, RejoinHint)
}

// Is makes every ForgottenError match ErrForgotten.
func (e *ForgottenError) Is(target error) bool { return target == ErrForgotten }

// DurableState is what a replica's messages reveal about its disk: its latest view, its last-normal view, and the end
// of its log in the last-normal view.
type DurableState struct {
	View, Normal ViewNumber
	Op           OpNumber
}

// String describes it in one phrase.
func (s DurableState) String() string {
	return fmt.Sprintf("view %d and operation %d of view %d", s.View, s.Op, s.Normal)
}

// peerState is the durable state that another member has reported. reportedIn is the latest view in which the member
// reported the end of its log.
type peerState struct {
	id ReplicaID
	DurableState
	reportedIn ViewNumber
}

// rollbackDetector has the durable states that the other members have reported in this epoch.
type rollbackDetector struct {
	peers []peerState
}

// reset clears the records at the start of an epoch.
func (d *rollbackDetector) reset(others []ReplicaID) {
	d.peers = nil
	for _, id := range others {
		d.peers = append(d.peers, peerState{id: id})
	}
}

func (d *rollbackDetector) find(id ReplicaID) *peerState {
	for i := range d.peers {
		if d.peers[i].id == id {
			return &d.peers[i]
		}
	}
	return nil
}

// record records the durable state that a member's message reveals.
func (d *rollbackDetector) record(m *Message) {
	known := d.find(m.From)
	if known == nil || m.Kind == KindGetState { // a GETSTATE names the requested view, not the sender's
		return
	}
	known.View = max(known.View, m.View)
	normal := m.View
	switch {
	case m.Kind == KindDoViewChange:
		normal = m.LastNormalView
	case m.Kind != KindPrepareOK && (m.Kind != KindCommitOK || m.Agree):
		return
	}
	if normal > known.Normal || normal == known.Normal && m.Op > known.Op {
		known.Normal, known.Op = normal, m.Op
	}
	known.reportedIn = max(known.reportedIn, m.View)
}

// attach adds the receiver's reported state to a message. A PREPARE has none, so that it is identical for all
// backups; a backup that lacks earlier entries ignores it anyway.
func (d *rollbackDetector) attach(m *Message) {
	if m.Kind == KindPrepare || m.Kind >= KindStartEpoch { // rule: OldStorageStops (true)
		return
	}
	if known := d.find(m.To); known != nil {
		m.Past = known.DurableState
	}
}

// checkOwn returns a ForgottenError if this replica's current state is behind the one that it reported to the sender.
// A shorter log is no rollback while the replica is recovering, or if a checkpoint of a later view has replaced an
// abandoned branch. In the second case the replica acknowledges nothing until it is in the later view. A replica that
// was never normal has acknowledged nothing at all.
func (d *rollbackDetector) checkOwn(m *Message, current DurableState, checkpoint OpNumber, recovering bool) error {
	reported := m.Past
	shorter := reported.Normal > 0 && reported.Normal == current.Normal && reported.Op > current.Op &&
		current.Op != checkpoint && !recovering
	if reported.View > current.View || reported.Normal > current.Normal || shorter { // rule: OldStorageStops
		return &ForgottenError{By: m.From, Said: reported, Has: current}
	}
	return nil
}

// hasRolledBack reports whether the log in a DOVIEWCHANGE is behind what its sender reported in an earlier view.
// Counting that message could elect a log without operations that the sender helped to commit. For a shorter log of the
// same view, the local log must prove that it is the same branch.
func (d *rollbackDetector) hasRolledBack(m *Message, own *log, lastNormalView ViewNumber) bool {
	known := d.find(m.From)
	if m.Kind != KindDoViewChange || known == nil || m.View <= known.reportedIn { // rule: OldStorageStops (true)
		return false
	}
	if m.LastNormalView != known.Normal {
		return m.LastNormalView < known.Normal
	}
	return known.Normal > 0 && m.Op < known.Op && lastNormalView == known.Normal &&
		own.last() >= known.Op && own.has(m.Op, m.Hash)
}

// ErrReplaced matches every ReplacedError.
var ErrReplaced = errors.New("the other replicas have lost committed operations")

// ReplacedError means that the other replicas lack, or have overwritten, operations that this replica has committed. A
// crash cannot cause that. It happens when members start without operations that they acknowledged, from an old copy of
// a directory or because an operator forced them. The replica stops, because following the others would delete what may
// be the last copy of those operations.
type ReplacedError struct {
	// First is the first operation that is known to differ, Last the last one committed here.
	First, Last OpNumber
	// View is the view of the others' log.
	View ViewNumber
}

// Error names the operations, and says what an operator can do.
func (e *ReplacedError) Error() string {
	which := fmt.Sprintf("operation %d was", e.First)
	if e.Last > e.First {
		which = fmt.Sprintf("operations %d to %d were", e.First, e.Last)
	}
	return fmt.Sprintf("%v: %s committed, but the log of view %d is shorter or differs. A member was started from an "+
		"old copy of its directory, or its group was forced. This replica may have the last copy of the lost operations: back up its directory "+
		"first. To discard them and rejoin the group with a new directory: %s", ErrReplaced, which, e.View, RejoinHint)
}

// Is makes every ReplacedError match ErrReplaced.
func (e *ReplacedError) Is(target error) bool { return target == ErrReplaced }

// failOnConflict stops the replica because another log has a different operation at op. It ignores operations that came
// with a checkpoint: the checkpoint may be of a later view than this replica's, and the logs of the finished views in
// between may differ from it.
func (r *Replica) failOnConflict(op OpNumber, hash Hash, view ViewNumber) {
	switch {
	case op <= r.installedOp:
	case op <= r.commit:
		r.failWith(&ReplacedError{First: op, Last: r.commit, View: view})
	default:
		own, _ := r.log.hashAt(op)
		r.fail("op-number %d has hash %x here and %x in view %d; committed up to %d: %w",
			op, own, hash, view, r.commit, ErrReplaced)
	}
}

// failOnConflictWith is failOnConflict for the log in a message. If both replicas have committed the op-number, no
// checkpoint explains the difference.
func (r *Replica) failOnConflictWith(m *Message, op OpNumber, hash Hash) {
	if op <= min(r.commit, m.Commit) { // rule: OtherHistoryStops
		r.failWith(&ReplacedError{First: op, Last: r.commit, View: m.View})
	}
	r.failOnConflict(op, hash, m.View)
}

// failIfLeftBehind stops a replica without a primary if that of an earlier view has committed another history. The
// others have then forgotten this replica's view, and would ignore it for as long as their primary works.
func (r *Replica) failIfLeftBehind(m *Message) {
	if r.primary != nil || !r.primaryLostFor(r.config.ViewChangeTicksMin) {
		return
	}
	op := min(r.commit, m.Commit)
	if _, ok := r.log.hashAt(op); ok && r.log.viewAt(op) > m.View {
		r.failWith(&ReplacedError{First: op, Last: r.commit, View: m.View})
	}
	if own, ok := r.log.hashAt(m.First - 1); ok && m.Kind == KindPrepare && m.First-1 <= op && own != m.PreviousHash {
		r.failWith(&ReplacedError{First: m.First - 1, Last: r.commit, View: m.View})
	}
}

// failOnShortLog is like failOnConflict, for a log that ends before an operation committed here.
func (r *Replica) failOnShortLog(last, committed OpNumber, view ViewNumber) {
	if committed > r.installedOp {
		r.failWith(&ReplacedError{First: last + 1, Last: committed, View: view})
	}
}
