package coordinator

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/txn"
)

func TestAnIdlePrimaryRests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var joined atomic.Bool
		var skew atomic.Int64
		g := newGroup(t, 1, func(o *Options) {
			o.MayRest = func() bool { return !joined.Load() }
			o.Now = func() time.Time { return time.Now().Add(time.Duration(skew.Load())) }
		})
		m := g.members[0]
		g.elect(m, false)
		rests := func() bool {
			time.Sleep(2 * restAfter)
			_, before := m.asked()
			time.Sleep(time.Minute)
			synctest.Wait()
			_, after := m.asked()
			return before == after
		}
		now := func() uint64 { return uint64(txn.TimestampAt(uint64(time.Now().UnixMilli()))) }
		require.True(t, rests())
		require.Equal(t, now(), (<-m.ask(timestamps(1), time.Time{})).GetTimestamps().GetFirst())
		require.True(t, rests())
		require.Less(t, now(), (<-m.ask(bound(), time.Time{})).GetBound().GetBound())
		require.Zero(t, m.lowMarks(), "it has never stopped serving")

		require.True(t, rests())
		m.fails(replication.ErrOverloaded)
		require.LessOrEqual(t, now(), (<-m.ask(timestamps(1), time.Time{})).GetTimestamps().GetFirst())

		joined.Store(true)
		require.False(t, rests())
		joined.Store(false)
		require.True(t, rests())
		skew.Store(int64(-time.Hour))
		require.False(t, rests(), "the shards cannot tell the time from the clock")
	})
}
