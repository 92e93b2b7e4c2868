package rpc_test

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/node/rpc"
	"github.com/viewline/viewline/internal/parts/service"
	"github.com/viewline/viewline/internal/parts/wire"
	pb "github.com/viewline/viewline/proto/viewline/v1"
)

// parkingHandler parks every request that it may, and leaves it to a holdingHandler.
type parkingHandler struct{ *holdingHandler }

func (h parkingHandler) HandleFrom(
	caller service.Caller, request *pb.Request, deadline time.Time, respond func(*pb.Response),
) {
	for range 2 { // a request may wait several times
		if exceeded := caller.Parker.Park("hot"); exceeded != nil {
			respond(&pb.Response{Body: &pb.Response_Error{Error: &pb.Error{LimitName: exceeded.Name}}})
			return
		}
	}
	h.Handle(request, deadline, respond)
}

func (parkingHandler) EndSession(uint64) {}

// parkingStream returns a stream to a parkingHandler, and a function that sends some more requests on it.
func parkingStream(t *testing.T) (_ *client, _ *holdingHandler, send func(count int)) {
	h := start(t, nil)
	require.NoError(t, h.AddReplica(rpc.Replica{
		Group: 6, Replica: 1, Handler: h.handler, StreamHandler: parkingHandler{h.handler}, Replicator: h.replicator,
	}))
	c := h.bare(t)
	require.NoError(t, c.Send(&pb.SessionRequest{Version: 1}))
	c.awaitHandshake()
	var last uint64
	return c, h.handler, func(count int) {
		requests := make([]*pb.Request, count)
		for i := range requests {
			last++
			requests[i] = bound(last)
			requests[i].Group = 6
		}
		c.send(requests...)
	}
}

func TestParkedRequestsAreReportedAndLimited(t *testing.T) {
	const parkedMax, perReport = 16_384, 32
	synctest.Test(t, func(t *testing.T) {
		c, handler, send := parkingStream(t)
		send(1)
		handler.take(1)[0].respond(boundResponse(0))
		require.EqualValues(t, 1, c.next().GetId(), "a short wait is not reported")

		send(parkedMax + 1)
		for id := uint64(2); id < parkedMax+2; id += perReport {
			report := c.next().GetParked()
			require.Len(t, report.GetIds(), perReport)
			require.Equal(t, id, report.GetIds()[0])
			require.Equal(t, slices.Repeat([]uint32{wire.KeyHash("hot")}, perReport), report.GetKeyHashes())
		}
		require.Equal(t, wire.ParkedLimit, c.next().GetError().GetLimitName())

		for _, held := range handler.take(parkedMax) {
			held.respond(boundResponse(0))
		}
		for range parkedMax {
			require.NotNil(t, c.next().GetBound())
		}
		send(perReport)
		require.Len(t, c.next().GetParked().GetIds(), perReport)
	})
}
