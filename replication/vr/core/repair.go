package core

// A replica with a damaged log or checkpoint may have lost acknowledged operations, so it recovers. Its storage stays
// unchanged until the replacement log is complete, even if a checkpoint arrives meanwhile. After a crash in between,
// the replica therefore finds the damage again, not an intact log that is too short.

// lacksLog reports whether the replica is still fetching entries that it may have lost: it is recovering, or it is
// leaving and the remaining members may need those entries from it.
func (r *Replica) lacksLog() bool {
	return r.status == StatusRecovering || r.status == StatusLeaving && r.lacksEpochStart()
}

// logChanged reports whether the log in storage has to change.
func (r *Replica) logChanged() bool {
	if r.replaceLog {
		return !r.lacksLog()
	}
	return r.log.unstable <= r.log.last() || r.log.unstable <= r.log.persisted || r.truncateBelow > 0
}

// fillLogChanges adds the changes of the stored log to a Ready.
func (r *Replica) fillLogChanges(ready *Ready) {
	switch {
	case !r.logChanged():
	case r.replaceLog:
		base := r.log.base
		ready.Replace, ready.Entries = &base, r.log.slice(base.Op+1, r.log.last())
	default:
		ready.TruncateBelow = r.truncateBelow
		if r.log.unstable <= r.log.persisted {
			ready.Truncate, ready.TruncateAbove = true, r.log.unstable-1
		}
		if r.log.unstable <= r.log.last() {
			ready.Entries = r.log.slice(r.log.unstable, r.log.last())
		}
	}
}
