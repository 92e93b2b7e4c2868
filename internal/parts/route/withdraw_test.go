package route_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/parts/route"
	pb "github.com/viewline/viewline/proto/viewline/v1"
)

// TestWithdraw: a request can be withdrawn only while no attempt of it can have had an effect. Then none is ever
// written, even if its group becomes reachable at the same moment.
func TestWithdraw(t *testing.T) {
	for name, c := range map[string]struct {
		handle   func(received) // nil: the node is down
		resend   bool
		breaks   bool
		recalled bool
	}{
		"waits for a node that is down":     {recalled: true},
		"in backoff after a rejection":      {handle: deny(&pb.Error{Code: pb.Code_CODE_OVERLOADED}), recalled: true},
		"written":                           {handle: never},
		"answered":                          {handle: echo},
		"resent after its stream broke":     {handle: never, resend: true, breaks: true},
		"unknown at the server, resent":     {handle: deny(&pb.Error{Code: pb.Code_CODE_OUTCOME_UNKNOWN}), resend: true},
		"finished, with an unknown outcome": {handle: never, breaks: true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w, coordinator, r := start(t, "a", func(o *route.Options) { o.BackoffMin, o.BackoffMax, o.ReconnectMax = time.Hour, time.Hour, time.Hour })
				var a *fakeNode
				if c.handle != nil {
					a = w.node("a", c.handle)
				}
				call, outcomes := read("x"), make(chan outcome, 1)
				call.Resend = c.resend
				sent := r.Send(call, func(response *pb.Response, err error) { outcomes <- outcome{response, err} })
				synctest.Wait()
				if c.breaks {
					a.stop()
					synctest.Wait()
				}
				b := w.node("b", echo)
				require.Equal(t, c.recalled, route.Certain(sent.Withdraw()))
				coordinator.tell(&pb.WatchMapResponse{Primaries: []*pb.Primary{shardPrimary(2, "b")}})
				synctest.Wait()
				if c.recalled {
					require.True(t, route.Certain((<-outcomes).err))
					time.Sleep(24 * time.Hour)
					require.Empty(t, b.requests())
				}
			})
		})
	}
}

// TestWithdrawnRequestIsNeverWritten: capacity becomes available at its node just as it is withdrawn.
func TestWithdrawnRequestIsNeverWritten(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, _, r := start(t, "a", func(o *route.Options) { o.OutstandingMax, o.ReservedForEnd = 2, 1 })
		var first received
		a := w.node("a", func(q received) { first = q })
		one := send(r, read("one"))
		sent := r.Send(read("two"), func(*pb.Response, error) {})
		synctest.Wait()
		require.Len(t, a.requests(), 1)
		require.True(t, route.Certain(sent.Withdraw()))
		echo(first)
		require.NoError(t, (<-one).err)
		synctest.Wait()
		require.Len(t, a.requests(), 1)
	})
}
