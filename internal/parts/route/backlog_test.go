package route_test

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/parts/route"
	"github.com/viewline/viewline/internal/parts/wire"
	pb "github.com/viewline/viewline/proto/viewline/v1"
)

// backlog is a node that reads nothing. The first request to it is larger than all the buffers in between. The next
// one blocks while it is being written, and those after it were passed to the stream but not written.
func backlog(t *testing.T, behind int, deadline time.Time) (w *world, a *fakeNode, r *route.Router, written, rest []<-chan outcome) {
	w, _, r = start(t, "a", nil)
	a = w.node("a", echo)
	a.deaf = make(chan struct{})
	for _, name := range []string{strings.Repeat("x", 10<<20), "blocks"} {
		call := read(name)
		call.Resend = false
		written = append(written, send(r, call))
		synctest.Wait()
	}
	for i := range behind {
		call := read(fmt.Sprint(i))
		call.Resend, call.Deadline = false, deadline
		rest = append(rest, send(r, call))
	}
	synctest.Wait()
	return w, a, r, written, rest
}

// TestUnsentRequestsAreRetried: the stream breaks during requests. Those that had not been written had no effect, and
// each is resent once.
func TestUnsentRequestsAreRetried(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, a, _, written, rest := backlog(t, 100, time.Time{})
		a.stop()
		next := w.node("a", echo)
		for _, outcomes := range written {
			require.ErrorIs(t, (<-outcomes).err, route.ErrOutcomeUnknown)
		}
		for _, outcomes := range rest {
			require.NoError(t, (<-outcomes).err)
		}
		seen := map[string]int{}
		for _, request := range next.requests() {
			seen[name(request)]++
		}
		require.Len(t, seen, 100)
		require.Len(t, next.requests(), 100)
	})
}

// TestExpiredRequestsAreNeverSent: such a request is never written later, because its caller was told that it had no
// effect.
func TestExpiredRequestsAreNeverSent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, a, r, written, rest := backlog(t, 10, time.Now().Add(time.Second))
		for _, outcomes := range rest {
			o := <-outcomes
			require.ErrorIs(t, o.err, route.ErrDeadline)
			require.True(t, route.Certain(o.err))
		}
		close(a.deaf)
		for _, outcomes := range written {
			require.NoError(t, (<-outcomes).err)
		}
		_, err := r.Do(t.Context(), read("after"))
		require.NoError(t, err)
		require.Len(t, a.requests(), 3)
		require.Equal(t, "after", name(a.requests()[2]))
	})
}

// TestRedirectResumesBackedOffRequests: when one request is redirected to a newer view, all of the group's requests in
// backoff are resent.
func TestRedirectResumesBackedOffRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, _, r := start(t, "a", func(o *route.Options) { o.BackoffMin, o.BackoffMax, o.ReconnectMax = time.Hour, time.Hour, time.Hour })
		a := w.node("a", deny(&pb.Error{Code: pb.Code_CODE_OVERLOADED}))
		w.node("b", echo)
		parked := send(r, read("parked"))
		synctest.Wait()
		require.Len(t, a.requests(), 1)
		a.handler(deny(&pb.Error{Code: pb.Code_CODE_NOT_PRIMARY, PrimaryAddress: "b", View: 2}))
		began := time.Now()
		_, err := r.Do(t.Context(), read("x"))
		require.NoError(t, err)
		require.NoError(t, (<-parked).err)
		require.Zero(t, time.Since(began))
	})
}

// TestUnreachableGroupLeavesCapacityForOthers: requests for an unresponsive shard use up CallsMax or CallBytesMax; when
// it has been unresponsive for a second, they may use half of that. Requests to the coordinator are still accepted.
func TestUnreachableGroupLeavesCapacityForOthers(t *testing.T) {
	for _, change := range []func(*route.Options){
		func(o *route.Options) { o.CallsMax = 8 },
		func(o *route.Options) { o.CallBytesMax = 8 * wire.RequestBytes(read("x").Request) },
	} {
		for before, accepted := range map[int]int{0: 8, 1: 4} {
			synctest.Test(t, func(t *testing.T) {
				w, coordinator, r := start(t, "a", change)
				coordinator.handler(echo)
				w.node("a", never)
				time.Sleep(time.Millisecond)
				var all []<-chan outcome
				for range before {
					all = append(all, send(r, read("x")))
					time.Sleep(time.Second)
				}
				for range 40 {
					all = append(all, send(r, read("x")))
				}
				synctest.Wait()
				for _, outcomes := range all[accepted:] {
					o := <-outcomes
					require.ErrorIs(t, o.err, route.ErrOverloaded)
					require.ErrorContains(t, o.err, "shard 1")
				}
				for _, outcomes := range all[:accepted] {
					require.Empty(t, outcomes)
				}
				call := read("y")
				call.Group = route.CoordinatorGroup
				for range 5 {
					_, err := r.Do(t.Context(), call)
					require.NoError(t, err)
				}
			})
		}
	}
}

// TestAttemptTimeoutStartsAtTheWrite: a read that has waited for capacity is not sent twice for that reason.
func TestAttemptTimeoutStartsAtTheWrite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, _, r := start(t, "a", func(o *route.Options) { o.OutstandingMax, o.ReservedForEnd = 2, 1 })
		a := w.node("a", func(q received) { time.AfterFunc(400*time.Millisecond, func() { echo(q) }) })
		call := read("x")
		call.Paced = true
		one, two := send(r, call), send(r, call)
		require.NoError(t, (<-one).err)
		require.NoError(t, (<-two).err)
		time.Sleep(time.Second)
		require.Len(t, a.requests(), 2)
	})
}
