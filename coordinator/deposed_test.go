package coordinator

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
)

// deposed simulates a primary whose process was paused after a read barrier of its view succeeded. When it resumes, it
// first applies its successor's high-water mark, then gets the barrier's result, and only then learns that it is
// deposed. Replication allows this order.
//
// deposed returns a timestamp that the successor issued before, the old primary's response, and a timestamp that the
// successor issues after that response.
func deposed(t *testing.T, g *group) (before uint64, answer *pb.Response, after uint64) {
	old, next := g.members[0], g.members[1]
	g.elect(old, false)
	require.NotNil(t, (<-old.ask(timestamps(1), time.Time{})).GetTimestamps())
	old.holds(true)
	asked := old.ask(timestamps(1), time.Time{})
	synctest.Wait()
	old.mu.Lock()
	verified := old.held
	old.held, old.holdOps = nil, true // nothing that it proposes reaches the others any more
	old.mu.Unlock()
	require.Len(t, verified, 1)
	g.mu.Lock()
	view := g.view
	g.mu.Unlock()

	time.Sleep(5 * time.Second) // longer than the headroom
	g.elect(next, true)
	before = (<-next.ask(timestamps(1), time.Time{})).GetTimestamps().GetFirst()

	g.mu.Lock()
	g.primary, g.view = old, view
	g.mu.Unlock()
	verified[0]()
	g.mu.Lock()
	g.primary, g.view = next, view+1
	g.mu.Unlock()
	synctest.Wait()
	old.tell(false, view+1)

	answer = <-asked
	after = (<-next.ask(timestamps(1), time.Time{})).GetTimestamps().GetFirst()
	return before, answer, after
}

// TestDeposedPrimaryIgnoresItsSuccessorsMark: a primary that has lost its role issues no timestamps below its
// successor's high-water mark: neither ones that the successor has issued too, nor ones above those that are issued
// later.
func TestDeposedPrimaryIgnoresItsSuccessorsMark(t *testing.T) {
	for name, ahead := range map[string]time.Duration{"equal clocks": 0, "its clock is 2 s ahead": 2 * time.Second} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				members := 0
				g := newGroup(t, 3, func(o *Options) {
					if members++; members == 1 {
						o.Now = func() time.Time { return time.Now().Add(ahead) }
					}
				})
				before, answer, after := deposed(t, g)
				if got := answer.GetTimestamps(); got != nil {
					require.Less(t, got.GetFirst(), before, "a timestamp was issued twice, or out of order")
				}
				require.Less(t, before, after)
			})
		})
	}
}

// TestDeposedPrimaryServesWithinItsOwnMark: all timestamps that the old primary's term may issue are below those of its
// successor. So a request whose read barrier succeeded gets its timestamps although the primary is deposed.
func TestDeposedPrimaryServesWithinItsOwnMark(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		members := 0
		g := newGroup(t, 3, func(o *Options) {
			if members++; members == 1 {
				began := time.Now()
				o.Now = func() time.Time { return began } // the clock stands still
			}
		})
		before, answer, _ := deposed(t, g)
		require.NotNil(t, answer.GetTimestamps())
		require.Less(t, answer.GetTimestamps().GetFirst(), before)
	})
}

// A provisional timestamp needs no barrier, and its mark tells this primary's timestamps from those of its successor.
func TestProvisionalTimestamp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		members := 0
		g := newGroup(t, 3, func(o *Options) {
			if members++; members == 1 {
				began := time.Now()
				o.Now = func() time.Time { return began } // the clock stands still
			}
		})
		old, next := g.members[0], g.members[1]
		fetch := func(m *member) txn.Timestamp {
			return txn.Timestamp((<-m.ask(timestamps(1), time.Time{})).GetTimestamps().GetFirst())
		}
		g.elect(old, false)
		before := fetch(old)
		ts, mark := old.server.Provisional()
		after := fetch(old)
		require.IsIncreasing(t, []txn.Timestamp{before, ts, after, mark})
		ts, mark = next.server.Provisional()
		require.Zero(t, ts+mark, "a backup")

		time.Sleep(5 * time.Second) // longer than the headroom
		g.elect(next, true)
		later := fetch(next)
		synctest.Wait()
		ts, mark = old.server.Provisional()
		require.NotZero(t, ts, "the old primary has not learned of its successor")
		require.Less(t, mark, later)
	})
}
