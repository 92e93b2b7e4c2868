package grants

import "slices"

// holdersMax limits the processes that Holders tracks.
const holdersMax = 4096

// Holders tracks the copies of the user table that nodes may still use, for one term of the coordinator's primary. It
// learns of a node from its requests, so it also covers nodes that are in no group. Times are milliseconds of a
// monotonic clock.
type Holders struct {
	known []holder
	// untrackedUntil is when the last copy that known lacks has expired.
	untrackedUntil int64
}

// holder is a process that may use a version, or any later one, until a time.
type holder struct {
	process, version uint64
	until            int64
}

// NewHolders returns the Holders of a term that begins now, with this version of the table.
func NewHolders(version uint64, now int64) *Holders {
	h := &Holders{untrackedUntil: now}
	if version > 0 { // copies of the first table grant nothing
		h.Untracked(now)
	}
	return h
}

// Untracked records that a process which will not confirm later versions may just have got a copy.
func (h *Holders) Untracked(now int64) {
	h.untrackedUntil = now + ExpiredMillis // rule: UntrackedCopy
}

// Sent records that a version is sent to a process. have is the version that the process uses, or nil if it has not
// said so.
func (h *Holders) Sent(process uint64, have *uint64, version uint64, now int64) {
	h.expire(now)
	at := slices.IndexFunc(h.known, func(held holder) bool { return held.process == process })
	switch {
	case at < 0 && len(h.known) == holdersMax:
		h.Untracked(now)
		return
	case have != nil:
		version = min(version, *have) // rule: ConfirmedCopy
	case at >= 0:
		version = h.known[at].version // rule: ConfirmedCopy
	}
	if at >= 0 {
		h.known = slices.Delete(h.known, at, at+1)
	}
	h.known = append(h.known, holder{process: process, version: version, until: now + ExpiredMillis})
}

// InForce returns the earliest version by which a node may still grant access, or 0 if that is unknown.
func (h *Holders) InForce(current uint64, now int64) uint64 {
	if now < h.untrackedUntil {
		return 0
	}
	h.expire(now)
	for _, held := range h.known {
		current = min(current, held.version)
	}
	return current
}

func (h *Holders) expire(now int64) {
	h.known = slices.DeleteFunc(h.known, func(held holder) bool { return now >= held.until })
}
