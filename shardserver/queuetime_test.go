package shardserver

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/base/timeouts"
	pb "github.com/viewline/viewline/proto/viewline/v1"
)

// A wait of several requests is recorded once, with the time between them, however it begins and ends.
func TestWaitIsMeasuredAcrossRequests(t *testing.T) {
	const polls, roundTrip = 10, 10 * time.Millisecond
	const polled = polls*(timeouts.Blocked+roundTrip) - roundTrip
	release := func(t *testing.T, r *run) { r.reserve(pb.ReserveAction_RESERVE_ACTION_RELEASE).await(t) }
	ends := map[string]struct {
		end  func(t *testing.T, holder, waiter *run)
		want time.Duration
	}{
		"turn during a request": {func(t *testing.T, holder, waiter *run) {
			read := waiter.read()
			time.Sleep(time.Millisecond)
			release(t, holder)
			read.await(t)
		}, polled + roundTrip + time.Millisecond},
		"turn between requests": {func(t *testing.T, holder, waiter *run) {
			release(t, holder)
			waiter.mustRead(t)
		}, polled},
		"client gives up": {func(t *testing.T, _, waiter *run) { release(t, waiter) }, polled},
		"client vanishes": {func(*testing.T, *run, *run) { pass(time.Second) }, polled},
	}
	requests := map[string]func(r *run, poll int) *pending{
		"read": func(r *run, _ int) *pending { return r.read() },
		"commit": func(r *run, poll int) *pending {
			if poll == 0 {
				return r.commit("a")
			}
			return r.reserve(pb.ReserveAction_RESERVE_ACTION_WAIT)
		},
	}
	for kind, request := range requests {
		for name, test := range ends {
			t.Run(kind+"/"+name, func(t *testing.T) {
				withCluster(t, func(t *testing.T, c *cluster) {
					runs, server := newRuns(t, c, 2), c.shards[1].primary()
					holder, waiter := runs[0], runs[1]
					holder.timeout = 5 * time.Second
					read := holder.mustRead
					if kind == "commit" { // it does not wait for a writer of its reads
						read = holder.mustOnlyRead
					}
					waiter.got(read(t).GetRead())
					for poll := range polls {
						sent := request(waiter, poll)
						time.Sleep(timeouts.Blocked + roundTrip)
						require.True(t, sent.done())
						waiter.reserve(pb.ReserveAction_RESERVE_ACTION_RENEW).await(t)
					}
					test.end(t, holder, waiter)
					requireOneWait(t, server, waiter.oid, test.want)
					pass(timeouts.ReservationMax)
					requireOneWait(t, server, waiter.oid, test.want)
				})
			})
		}
	}
}

func requireOneWait(t *testing.T, server *Server, key string, want time.Duration) {
	t.Helper()
	micros, counted, hot := uint64(want.Microseconds()), countersOf(server), server.HotObjects().GetObjects()[0]
	require.Equal(t, []uint64{1, micros}, []uint64{counted.queueWaits, counted.queueWaitMicros})
	require.Equal(t, key, string(hot.GetOid()))
	require.Equal(t, []uint64{1, 1, micros, micros},
		[]uint64{hot.GetWaits(), hot.GetQueueWaits(), hot.GetQueueWaitMicros(), hot.GetQueueWaitMaxMicros()})
}

func TestLongWaitsOutrankFrequentOnes(t *testing.T) {
	var hot hotKeyCounter
	now := time.Unix(1_000_000, 0)
	hot.waited(now, "slow", 3*time.Second)
	now = now.Add(hotPeriod)
	hot.waited(now, "slow", time.Second)
	for range 20 {
		hot.waits(now, []string{"busy"})
	}
	keys, _ := hot.hottest(now)
	want := hotKey{oid: "slow", queue: waitTotals{count: 2, sum: 4 * time.Second, longest: 3 * time.Second}}
	require.Equal(t, want, keys[0])
}
