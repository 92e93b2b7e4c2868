package coordinator

import (
	"bytes"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/base/pace"
	"github.com/viewline/viewline/internal/parts/wire"
	"github.com/viewline/viewline/txn"
)

// lagFixture is a group whose members share one adjustable clock.
type lagFixture struct {
	*group
	t      *testing.T
	offset atomic.Int64
	issued []issuedAt
}

type issuedAt struct {
	timestamp txn.Timestamp
	time      time.Time
}

func newLagFixture(t *testing.T) *lagFixture {
	f := &lagFixture{t: t}
	clock := func() time.Time { return time.Now().Add(time.Duration(f.offset.Load())) }
	f.group = newGroup(t, 3, func(o *Options) {
		o.Now = clock
		o.Clocks = func() []time.Time { return []time.Time{clock(), clock()} }
	})
	f.elect(f.members[0], false)
	return f
}

// issue requests timestamps for a while, and checks that their lag covers all earlier ones. It returns the last lag.
func (f *lagFixture) issue(m *member, duration time.Duration) (lag pace.Lag) {
	for end := time.Now().Add(duration); time.Now().Before(end); time.Sleep(250 * time.Millisecond) {
		response := <-m.ask(timestamps(1), time.Time{})
		ts := txn.Timestamp(response.GetTimestamps().GetFirst())
		lag = wire.ParseLag(response.GetLag())
		for _, earlier := range f.issued {
			age := max(time.Since(earlier.time)-pace.Resolution, 0)
			past := lag.Correct(pace.EndOfMillisecond(ts.Before(uint64(age.Milliseconds()))))
			require.GreaterOrEqual(f.t, past, earlier.timestamp, "an age of %v with %+v", age, lag)
		}
		f.issued = append(f.issued, issuedAt{ts, time.Now()})
	}
	return lag
}

func TestTheLagOutlastsAFailover(t *testing.T) {
	for name, c := range map[string]struct{ setBack, failAfter time.Duration }{
		"while timestamps stand still":   {8 * time.Second, 2 * time.Second},
		"just before the clock is level": {8 * time.Second, 7 * time.Second},
		"after the clock has caught up":  {8 * time.Second, 12 * time.Second},
		"after a small step":             {2 * time.Second, time.Second},
		"while timestamps run slowly":    {time.Hour, 12 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newLagFixture(t)
				f.issue(f.members[0], 2*time.Second)
				f.offset.Store(int64(-c.setBack))
				f.issue(f.members[0], c.failAfter)
				f.elect(f.members[1], false)
				f.issue(f.members[1], 10*time.Second)
			})
		})
	}
}

func TestTheClockIsSetBackBetweenTwoPrimaries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newLagFixture(t)
		f.issue(f.members[0], 2*time.Second)
		f.members[0].tell(false, 2)
		time.Sleep(5 * time.Second)
		f.offset.Store(int64(-time.Minute))
		f.elect(f.members[1], false)
		f.issue(f.members[1], 2*time.Second)
	})
}

func TestCorrectClocksCauseNoLag(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newLagFixture(t)
		for _, m := range f.members {
			f.elect(m, false)
			require.Zero(t, f.issue(m, 2*time.Second))
		}
	})
}

func TestACheckpointKeepsTheLag(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newLagFixture(t)
		f.issue(f.members[0], time.Second)
		f.offset.Store(int64(-2 * time.Second))
		want := f.issue(f.members[0], 5*time.Second)
		require.InDelta(t, 2000, want.Millis, 2)

		shot, err := f.members[1].server.StateMachine().Snapshot()
		require.NoError(t, err)
		var checkpoint bytes.Buffer
		_, err = shot.WriteTo(&checkpoint)
		require.NoError(t, err)
		other := newLagFixture(t)
		other.offset.Store(f.offset.Load())
		require.NoError(t, other.members[1].server.StateMachine().Restore(&checkpoint))
		other.elect(other.members[1], false)
		require.Equal(t, want, other.issue(other.members[1], time.Second))
	})
}

// A new client has only a backup, whose clock was set back before the primary failed.
func TestAnEstimateCoversTimestampsThatWereAhead(t *testing.T) {
	for _, failAfter := range []time.Duration{time.Second, 5 * time.Second} {
		synctest.Test(t, func(t *testing.T) {
			f := newLagFixture(t)
			f.issue(f.members[0], 2*time.Second)
			f.offset.Store(int64(-3 * time.Second))
			f.issue(f.members[0], failAfter)
			f.members[0].tell(false, 2)
			time.Sleep(time.Second)
			router := newNetwork(t, f.group).router(t, "c2")
			synctest.Wait() // the router has the map before it has the clock
			for _, earlier := range f.issued {
				estimate := router.EstimateTimestamp(earlier.time.Add(pace.Resolution))
				require.GreaterOrEqual(t, estimate, earlier.timestamp, "an age of %v", time.Since(earlier.time))
			}
		})
	}
}
