package route_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/parts/route"
	pb "github.com/viewline/viewline/proto/viewline/v1"
)

// TestWatchesLeaveSlotsFree: long polls do not affect their group's health, take no slots from other requests,
// and move to a new primary immediately.
func TestWatchesLeaveSlotsFree(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, coordinator, r := start(t, "a", func(o *route.Options) { o.OutstandingMax, o.ReservedForEnd = 9, 1 })
		watches := func(q received) {
			if q.GetWatch() == nil {
				echo(q)
			}
		}
		w.node("a", watches)
		b := w.node("b", watches)
		watch := route.Call{Group: 1, Request: &pb.Request{Body: &pb.Request_Watch{Watch: &pb.WatchRequest{}}}, Resend: true}
		for range 20 {
			send(r, watch)
		}
		time.Sleep(2 * time.Second)
		require.False(t, r.Unreachable(1))
		_, err := r.Do(t.Context(), read("x"))
		require.NoError(t, err)
		coordinator.tell(&pb.WatchMapResponse{Primaries: []*pb.Primary{shardPrimary(2, "b")}})
		time.Sleep(time.Second)
		require.Len(t, b.requests(), watchesMax)
	})
}
