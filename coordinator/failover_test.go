package coordinator

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/txn"
)

// timestampTime requests a timestamp from a member, and returns its physical part and how long the request took.
func timestampTime(m *member) (issued time.Time, took time.Duration) {
	began := time.Now()
	first := (<-m.ask(timestamps(1), time.Time{})).GetTimestamps().GetFirst()
	return time.UnixMilli(int64(txn.Timestamp(first).Millis())), time.Since(began)
}

// TestTimestampsKeepRealTimeAcrossFailovers: with correct clocks they are neither ahead nor behind, however fast the
// primary changes.
func TestTimestampsKeepRealTimeAcrossFailovers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t, 3, nil)
		for round := range 100 {
			m := g.members[round%3]
			g.elect(m, false)
			if round%4 == 3 { // three of four primaries fail before they serve
				issued, took := timestampTime(m)
				require.WithinRange(t, issued, time.Now().Add(-2*time.Millisecond), time.Now(), "round %d", round)
				require.LessOrEqual(t, took, 600*time.Millisecond)
			}
			time.Sleep(time.Duration(round) * time.Millisecond)
		}
	})
}

// TestAPreparedHandoverDoesNotInterruptTimestamps: the old primary serves while it waits, and the new one within 20 ms.
func TestAPreparedHandoverDoesNotInterruptTimestamps(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t, 3, nil)
		g.elect(g.members[0], false)
		for round := range 10 {
			old, next := g.members[round%3], g.members[(round+1)%3]
			time.Sleep(time.Duration(round) * 70 * time.Millisecond)
			old.server.PrepareHandover(t.Context())
			for range round * 10 { // the transfer takes a while
				_, took := timestampTime(old)
				require.Zero(t, took)
				time.Sleep(time.Millisecond)
			}
			g.elect(next, false)
			issued, took := timestampTime(next)
			require.LessOrEqual(t, took, 20*time.Millisecond)
			require.False(t, issued.After(time.Now()))
		}
	})
}

// TestAClockFarBehindDelaysAFailoverBy3Seconds: the new primary does not wait until that clock reaches the high-water
// mark.
func TestAClockFarBehindDelaysAFailoverBy3Seconds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		members := 0
		g := newGroup(t, 2, func(o *Options) {
			if members++; members == 2 {
				o.Now = func() time.Time { return time.Now().Add(-time.Hour) }
			}
		})
		g.elect(g.members[0], false)
		before, _ := timestampTime(g.members[0])
		g.elect(g.members[1], false)
		after, took := timestampTime(g.members[1])
		require.Equal(t, 3*time.Second, took)
		require.True(t, after.After(before))
	})
}

// TestASlowGroupSetsTheMarkFurtherAhead: replication takes longer than the default headroom.
func TestASlowGroupSetsTheMarkFurtherAhead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t, 1, nil)
		m := g.members[0]
		m.mu.Lock()
		m.holdOps = true
		m.mu.Unlock()
		g.elect(m, false)
		answer := m.ask(timestamps(1), time.Time{})
		for range 2 {
			time.Sleep(time.Second)
			m.mu.Lock()
			held := m.held
			m.held = nil
			m.mu.Unlock()
			for _, operation := range held {
				operation()
			}
			synctest.Wait()
		}
		require.Len(t, answer, 1)
	})
}
