package shardserver

import (
	"time"

	"github.com/viewline/viewline/txn"
)

// A read without a timestamp treats a key as expired by the largest timestamp that the primary has met, which can be a minute old on
// an idle shard. If the read finds a key that may have expired since, it fetches a timestamp and starts again.

// expiryMargin covers the age of the coordinator's bound and the skew of this machine's clock.
const expiryMargin = time.Second

// mayHaveExpired reports whether the read needs a timestamp before it can return a value with this expiry; 0 is none.
func (r *reading) mayHaveExpired(expires txn.Timestamp) bool {
	if expires == 0 || r.kind == asOf || r.timed {
		return false
	}
	s := r.server
	now := max(s.options.Router.Bound().Millis(), uint64(max(s.turns.Now().UnixMilli(), 0)))
	return expires.Before(uint64(expiryMargin.Milliseconds())).Millis() <= now
}

// readAtCurrentTime fetches a timestamp and repeats the read. That includes the confirmation of the primary: its successor may
// have renewed the key below that timestamp.
func (r *reading) readAtCurrentTime() {
	r.server.timestamps.awaitCurrent(r.call, func(ts txn.Timestamp) {
		r.server.front.Observe(ts)
		r.timed, r.settled, r.ts = true, false, 0
		r.takeLead()
	})
}
