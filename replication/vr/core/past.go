package core

import (
	"errors"
	"fmt"
)

// A replica whose disk is an old copy has forgotten what it acknowledged and promised, and does not know it. But
// other members may know. Within one incarnation and epoch, the state on a replica's disk only moves forward: the
// view rises, so does the last-normal view, and the log of one view only grows. So members remember what each member
// has said about its disk, and remind it of that in their messages. The replica compares the reminder with its
// present state, so order and age of messages do not matter. A replica that has less than it once said stops.
//
// Members remember this only in memory, so a reminder may be missing. ReplacedError is for what happens then.

// NewLife explains, in messages, how a replica that has forgotten its promises can come back.
const NewLife = "viewline init --join GROUP --replica ID (in a program of your own: an empty storage, and vr.Options with Joining and a larger Incarnation)"

// ErrForgotten matches every ForgottenError.
var ErrForgotten = errors.New("the storage is an old copy")

// ForgottenError means that the replica's storage has less than the replica once told another member.
type ForgottenError struct {
	// By is the member that remembers, Said what it was told, and Has what the replica has now.
	By        ReplicaID
	Said, Has Past
}

// Error gives both states, and what an operator can do.
func (e *ForgottenError) Error() string {
	return fmt.Sprintf("%v: it is of %v, and replica %d was told by this one that it had %v. A replica that has forgotten what it acknowledged "+
		"and promised takes no part: start it from its own, newest directory, or bring it back from a new one: %s",
		ErrForgotten, e.Has, e.By, e.Said, NewLife)
}

// Is makes every ForgottenError match ErrForgotten.
func (e *ForgottenError) Is(target error) bool { return target == ErrForgotten }

// Past is what a replica has said about its disk: the latest view that it was in, the latest in which it was normal,
// and how far its log of that view went.
type Past struct {
	View, Normal ViewNumber
	Op           OpNumber
}

// String describes it in one phrase.
func (p Past) String() string {
	return fmt.Sprintf("view %d and operation %d of view %d", p.View, p.Op, p.Normal)
}

// memory is what this replica remembers about another member. at is the view in which that member said how far its
// log goes.
type memory struct {
	id ReplicaID
	Past
	at ViewNumber
}

// remember records what a member of this epoch says about its disk.
func (r *Replica) remember(m *Message) {
	known := r.memoryOf(m.From)
	if known == nil || m.Kind == KindGetState { // a GETSTATE names the view that it asks about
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
	known.at = max(known.at, m.View)
}

func (r *Replica) memoryOf(id ReplicaID) *memory {
	for i := range r.memories {
		if r.memories[i].id == id {
			return &r.memories[i]
		}
	}
	return nil
}

// forget clears the memory at the beginning of an epoch.
func (r *Replica) forget() {
	r.memories = nil
	for _, id := range r.others {
		r.memories = append(r.memories, memory{id: id})
	}
}

// remind adds to a message what its receiver has said. A PREPARE is the same for all backups and has no reminder; a
// backup that lacks earlier entries ignores it anyway.
func (r *Replica) remind(m *Message) {
	if m.Kind == KindPrepare || m.Kind >= KindStartEpoch { // rule: Reminded (true)
		return
	}
	if known := r.memoryOf(m.To); known != nil {
		m.Past = known.Past
	}
}

// reminded compares a reminder with this replica's state, and stops the replica if it has less. Two things may
// shorten an intact log: a force by an operator, and a checkpoint of a later view that replaces an abandoned branch.
// After the latter nothing is acknowledged until the replica is in the later view.
func (r *Replica) reminded(m *Message) {
	said, has := m.Past, Past{View: r.view, Normal: r.lastNormalView, Op: r.log.last()}
	if said == (Past{}) || r.config.Forced { // rule: Reminded (true)
		return
	}
	shorter := said.Normal == has.Normal && said.Op > has.Op && has.Op != r.checkpoint.Op && r.status != StatusRecovering
	if said.View > has.View || said.Normal > has.Normal || shorter {
		r.failWith(&ForgottenError{By: m.From, Said: said, Has: has})
	}
}

// contradictsItself reports whether the log in a DOVIEWCHANGE is less than its sender had in an earlier view.
// Counting that message could elect a log without operations that the sender helped to commit. If the log is shorter
// but of the same view, this replica's own log must show that it is the same branch.
func (r *Replica) contradictsItself(m *Message) bool {
	known := r.memoryOf(m.From)
	if m.Kind != KindDoViewChange || known == nil || m.View <= known.at { // rule: Reminded (true)
		return false
	}
	if m.LastNormalView != known.Normal {
		return m.LastNormalView < known.Normal
	}
	hash, ok := r.log.hashAt(m.Op)
	return m.Op < known.Op && r.lastNormalView == known.Normal && r.log.last() >= known.Op && ok && hash == m.Hash
}
