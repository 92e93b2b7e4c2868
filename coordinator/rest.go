package coordinator

import "time"

// An idle primary may rest: it lets the clock pass its high-water mark, and so writes nothing. The next request for a
// timestamp or for the mark waits until that is raised.

const (
	// restAfter exceeds the interval at which a shard that does not rest fetches timestamps.
	restAfter = 2 * time.Second
	// restRefreshInterval is how often a resting primary checks its clock and Options.MayRest.
	restRefreshInterval = time.Second
)

// shouldRest reports whether the primary may stop raising the high-water mark. While timestamps are ahead of the
// clock, only the mark tells the shards that a key may have expired.
func (s *Server) shouldRest(t *term, nowMillis uint64) bool {
	idle := t.serving && !t.raisingMark && s.run.Now().Sub(t.usedAt) >= restAfter
	return idle && s.options.MayRest() && int64(nowMillis) <= s.options.Now().UnixMilli()+aheadMillisMax
}

// useMark records a request that needs a current high-water mark.
func (s *Server) useMark(t *term) {
	t.usedAt = s.run.Now()
	if t.resting {
		s.maintain()
	}
}
