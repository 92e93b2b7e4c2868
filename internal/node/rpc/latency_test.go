package rpc_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/node/rpc"
	pb "github.com/viewline/viewline/proto/viewline/v1"
)

func TestRequestsAreTimedFromTheirArrival(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var observed []time.Duration
		h := start(t, func(o *rpc.Options) {
			o.RequestObserver = func(*pb.Request) func(*pb.Response, time.Duration) {
				return func(_ *pb.Response, elapsed time.Duration) { observed = append(observed, elapsed) }
			}
		})
		c := h.clientStream(t)
		time.Sleep(time.Second)
		c.send(bound(1), bound(2))
		for _, held := range h.handler.take(2) {
			time.Sleep(time.Second)
			held.respond(boundResponse(1))
		}
		require.Equal(t, []time.Duration{time.Second, 2 * time.Second}, observed)
	})
}
