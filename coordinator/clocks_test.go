package coordinator

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/txn"
)

// TestOneWrongClockDoesNotAffectTimestamps: first a coordinator whose clock is eight hours behind becomes primary, and
// then one whose clock is eight hours ahead. Timestamps advance at the pace of real time, so that shards forget old
// data at the right time. This holds whether the members exchange their clock readings, or the others are of a version
// that does not report its clock.
func TestOneWrongClockDoesNotAffectTimestamps(t *testing.T) {
	testutil.SkipUnlessFull(t)
	for name, announced := range map[string]bool{"clocks are compared": true, "the others report no clock": false} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var off [3]atomic.Int64
				clock := func(of int) time.Time { return time.Now().Add(time.Duration(off[of].Load())) }
				members := 0
				g := newGroup(t, 3, func(o *Options) {
					self := members
					members++
					o.Now = func() time.Time { return clock(self) }
					o.Clocks = func() (others []time.Time) {
						for i := range off {
							if announced && i != self {
								others = append(others, clock(i))
							}
						}
						return others
					}
				})
				next := func(m *member) int64 {
					return int64(txn.Timestamp((<-m.ask(timestamps(1), time.Time{})).GetTimestamps().GetFirst()).Millis())
				}
				g.elect(g.members[0], false)
				last := next(g.members[0])
				for i, ahead := range []time.Duration{0, -8 * time.Hour, 8 * time.Hour, 0} {
					synctest.Wait()
					off[(i+2)%3].Store(0)
					off[i%3].Store(int64(ahead))
					time.Sleep(time.Second)
					g.elect(g.members[i%3], false)
					for range 60 {
						time.Sleep(time.Minute)
						next(g.members[i%3])
					}
					now := next(g.members[i%3])
					require.InDelta(t, time.Hour, time.Duration(now-last)*time.Millisecond, float64(30*time.Second), "its clock was %v ahead", ahead)
					last = now
				}
			})
		})
	}
}
