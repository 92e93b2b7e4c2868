package core

// The stored commit-number is a hint that is normally written along with other changes. After a restart, however, it is
// a replica's only evidence that its newest operations were committed, and so its only way to detect that the others
// have lost them (ReplacedError). It is therefore also written on its own, after an idle period and before shutdown.

// commitHint is the state of the stored commit-number.
type commitHint struct {
	stored OpNumber
	ticks  int  // since the last write
	due    bool // the next Ready contains it
}

func (r *Replica) tickCommitHint() {
	if r.commitHint.ticks++; r.config.NoteTicks > 0 && r.commitHint.ticks >= r.config.NoteTicks {
		r.NoteCommit()
	}
}

// PersistCommit makes the next Ready store the commit-number, if storage has an older one. Call it before shutdown. It
// does nothing with DurabilityMemory, where no log is on disk for the number to refer to.
func (r *Replica) NoteCommit() {
	takesPart := r.failure == nil && r.isMember && r.status != StatusRecovering && !r.replaceLog && !r.diskFull
	r.commitHint.due = takesPart && r.config.Durability != DurabilityMemory && min(r.commit, r.log.last()) > r.commitHint.stored
}
