package repair

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/base/omit"
	"github.com/viewline/viewline/internal/testing/rulefile"
	"github.com/viewline/viewline/internal/testing/testutil"
)

func TestMain(m *testing.M) { testutil.Main(m) }

// The model visits every state of a group of three, with a few operations. It omits uncommitted entries that a new
// primary replaces, because a repair does not touch the log. A damaged replica takes no step but its repair.

const modelOps = 3

// member has a checkpoint, and the operations in (base, end]. It has acknowledged those up to acknowledged.
type member struct {
	checkpoint, base, end, acknowledged uint64
	damaged                             bool
}

// has returns the last operation up to which the member has all.
func (m member) has() uint64 {
	if m.checkpoint < m.base {
		return m.checkpoint
	}
	return max(m.checkpoint, m.end)
}

type group struct {
	members   [3]member
	committed uint64
}

// steps returns the states that a member can reach next.
func (g group) steps(m member, omitted omit.Set) (next []member) {
	add := func(possible bool, change func(*member)) {
		if changed := m; possible {
			change(&changed)
			next = append(next, changed)
		}
	}
	damage := &Error{Checkpoint: m.checkpoint, LogBase: m.base, LogEnd: m.end}
	omitted.Apply(damage)
	for _, from := range g.members {
		offered := !from.damaged && from.checkpoint > 0
		wanted := m.damaged && damage.Accepts(from.checkpoint) || !m.damaged && from.checkpoint > m.has()
		add(offered && wanted, func(m *member) { m.checkpoint, m.damaged = from.checkpoint, false })
	}
	if m.damaged {
		return next
	}
	add(m.end < modelOps && m.end >= m.checkpoint, func(m *member) { m.end++ })
	add(m.end < m.checkpoint, func(m *member) { m.base, m.end = m.checkpoint, m.checkpoint })
	add(true, func(m *member) { m.acknowledged = m.has() })
	add(true, func(m *member) { m.checkpoint = max(m.checkpoint, min(m.has(), g.committed)) })
	add(m.base < min(m.checkpoint, m.end), func(m *member) { m.base++ })
	add(m.checkpoint > 0, func(m *member) { m.damaged = true })
	return next
}

// check requires that a member that can vote has all that it has acknowledged, and that a damaged member can be
// repaired by any member with all committed operations, or with some of its log. That member may have restarted, and
// then knows only that its own checkpoint is committed.
func (g group) check() error {
	for _, m := range g.members {
		if !m.damaged && m.has() < m.acknowledged {
			return fmt.Errorf("member %+v of %+v", m, g)
		}
		damage := &Error{Checkpoint: m.checkpoint, Term: 1, LogBase: m.base, LogEnd: m.end}
		for _, from := range g.members {
			suffices := from.has() >= g.committed || from.has() >= max(m.base, 1) && m.end >= m.checkpoint
			if !m.damaged || from.damaged || !suffices {
				continue
			}
			learned := learn(damage, from.base, from.has(), func(uint64) uint64 { return 1 })
			if !damage.Accepts(max(from.checkpoint, learned)) {
				return fmt.Errorf("member %+v cannot repair %+v", from, m)
			}
		}
	}
	return nil
}

// learn returns up to where a log with the operations in (base, end] is committed, according to the requests for a
// repair.
func learn(damage *Error, base, end uint64, termOf func(uint64) uint64) (committed uint64) {
	for attempt := range 1 + len(damage.TermEnds) {
		op, term, _ := ParseRequest(damage.Request(attempt))
		if op = (Position{Op: op, Term: term}).LastUpTo(base, end, termOf); op > base && termOf(op) == term {
			committed = max(committed, op)
		}
	}
	return committed
}

func explore(omitted omit.Set) error {
	seen := map[group]bool{{}: true}
	for queue := []group{{}}; len(queue) > 0; queue = queue[1:] {
		g := queue[0]
		if err := g.check(); err != nil {
			return err
		}
		for i, m := range g.members {
			for _, changed := range g.steps(m, omitted) {
				next := g
				next.members[i] = changed
				next.normalize()
				if !seen[next] {
					seen[next], queue = true, append(queue, next)
				}
			}
		}
	}
	return nil
}

// normalize sorts the members, which are interchangeable, and commits what a majority has acknowledged.
func (g *group) normalize() {
	key := func(m member) uint64 {
		key := ((m.acknowledged*8+m.checkpoint)*8+m.base)*16 + m.end*2
		if m.damaged {
			key++
		}
		return key
	}
	slices.SortFunc(g.members[:], func(a, b member) int { return cmp.Compare(key(a), key(b)) })
	g.committed = max(g.committed, g.members[1].acknowledged)
}

func TestRepairKeepsWhatWasAcknowledged(t *testing.T) { require.NoError(t, explore("")) }

func TestEachRuleIsNeeded(t *testing.T) {
	testutil.SkipUnlessMutants(t)
	for _, rule := range rulefile.Names(t, ".") {
		require.Error(t, errors.Join(explore(omit.Of(rule)), exploreTerms(omit.Of(rule))), "rule %s", rule)
	}
}
