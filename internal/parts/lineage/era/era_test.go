package era

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// shardState is the part of a shard's replicated state that decides which reads it refuses.
type shardState struct {
	termView       uint64
	floor, horizon int
}

func (s shardState) oldestReadable() int {
	if IsReset(s.termView) {
		return s.floor
	}
	return s.horizon
}

// group is a model in which each event takes one unit of time.
type group struct {
	shardState
	view uint64
	// saved and savedView are what a force can return to.
	saved     shardState
	savedView uint64
	// Reads in (keptUpTo, lostAt] may have seen lost writes.
	keptUpTo, lostAt int
	termSinceForce   bool
	resetDone        bool
}

type termRule func(view, last uint64, resetting bool) uint64

// successors returns the states after a failover, a new term, a compaction, a write to the disks, and two forces.
func (g group) successors(now int, rule termRule) []group {
	failover := g
	failover.view++

	term := g
	term.termView = rule(g.view, g.termView, g.oldestReadable() > g.horizon)
	term.floor = now
	term.termSinceForce = true

	compaction := g
	compaction.horizon = g.oldestReadable()
	compaction.resetDone = g.termSinceForce || g.resetDone

	write := g
	write.saved = g.shardState
	write.savedView = g.view

	all := []group{failover, term, compaction, write}
	for _, highest := range []uint64{g.view, g.savedView} {
		all = append(all, group{
			shardState: g.saved, view: ForcedView(highest), saved: g.saved, savedView: g.savedView,
			keptUpTo: g.saved.floor, lostAt: now,
		})
	}
	return all
}

// explore returns the first violation in all orders of some events, or "".
func (g group) explore(now int, rule termRule) string {
	const events = 7
	switch {
	case g.floor > g.keptUpTo && g.oldestReadable() < g.lostAt:
		return "a reader continues across a loss"
	case g.resetDone && g.oldestReadable() > g.horizon:
		return "a reader ends without a loss"
	case now > events:
		return ""
	}
	for _, next := range g.successors(now, rule) {
		if violation := next.explore(now+1, rule); violation != "" {
			return violation
		}
	}
	return ""
}

func TestOnlyAForceEndsReaders(t *testing.T) {
	start := group{view: 1, savedView: 1, resetDone: true}
	require.Empty(t, start.explore(1, TermView))

	onlyFirstTerm := func(view, last uint64, _ bool) uint64 { return TermView(view, last, false) }
	require.Equal(t, "a reader continues across a loss", start.explore(1, onlyFirstTerm))
	everyTerm := func(view, last uint64, _ bool) uint64 { return TermView(view, last, true) }
	require.Equal(t, "a reader ends without a loss", start.explore(1, everyTerm))
}
