package rpc_test

import (
	"context"
	"io"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/viewline/viewline/internal/node/rpc"
	"github.com/viewline/viewline/internal/testing/testutil"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/replication"
)

func TestRequestsAreOrderedAndResponsesAreNot(t *testing.T) {
	synctest.Test(t, testRequestsAreOrderedAndResponsesAreNot)
}

func testRequestsAreOrderedAndResponsesAreNot(t *testing.T) {
	h := start(t, nil)
	c := h.clientStream(t)
	c.send(bound(10), bound(11))
	c.send(bound(12), bound(13))
	requests := h.handler.take(4)
	for i, r := range requests {
		require.EqualValues(t, 10+i, r.request.GetId())
		require.True(t, r.deadline.IsZero())
	}
	for _, i := range []int{2, 0, 3, 1} {
		requests[i].respond(boundResponse(uint64(i)))
		response := c.next()
		require.EqualValues(t, 10+i, response.GetId())
		require.EqualValues(t, i, response.GetBound().GetBound())
	}
}

// TestFirstFrameIsServerHandshake: the server's handshake is sent immediately, so that a client that waits for it
// never sends requests to a wrong server. It is sent only once.
func TestFirstFrameIsServerHandshake(t *testing.T) { synctest.Test(t, testFirstFrameIsServerHandshake) }

func testFirstFrameIsServerHandshake(t *testing.T) {
	h := start(t, nil)
	h.handler.answer(func(*pb.Request) *pb.Response { return boundResponse(1) })
	c := h.clientStream(t)
	for i := range uint64(3) {
		c.send(bound(i))
		message, err := c.Recv()
		require.NoError(t, err)
		require.Len(t, message.GetResponses(), 1)
		require.Zero(t, message.GetVersion())
		require.Empty(t, message.GetCluster())
	}
}

func TestRemainingTimeBecomesDeadline(t *testing.T) {
	synctest.Test(t, testRemainingTimeBecomesDeadline)
}

func testRemainingTimeBecomesDeadline(t *testing.T) {
	h := start(t, nil)
	request := bound(1)
	request.RemainingMillis = 60_000
	before := time.Now()
	h.clientStream(t).send(request)
	deadline := h.handler.take(1)[0].deadline
	require.False(t, deadline.Before(before.Add(time.Minute)))
	require.False(t, deadline.After(time.Now().Add(time.Minute)))
}

func TestRequestIDIsReusableAfterResponse(t *testing.T) {
	synctest.Test(t, testRequestIDIsReusableAfterResponse)
}

func testRequestIDIsReusableAfterResponse(t *testing.T) {
	h := start(t, nil)
	h.handler.answer(func(*pb.Request) *pb.Response { return boundResponse(1) })
	c := h.clientStream(t)
	for range 1000 {
		c.send(bound(7))
		require.NotNil(t, c.next().GetBound())
	}
}

func TestInvalidRequestsAreRejected(t *testing.T) { synctest.Test(t, testInvalidRequestsAreRejected) }

func testInvalidRequestsAreRejected(t *testing.T) {
	h := start(t, nil)
	c := h.clientStream(t)
	c.send(&pb.Request{Id: 1, Group: 5})
	require.Equal(t, pb.Code_CODE_INVALID_ARGUMENT, c.refused(1))
	unknown := bound(2)
	unknown.Group = 6
	c.send(unknown)
	require.Equal(t, pb.Code_CODE_UNKNOWN_GROUP, c.refused(2))
	c.send(bound(3), bound(3))
	require.Equal(t, pb.Code_CODE_INVALID_ARGUMENT, c.refused(3))
	h.handler.take(1)[0].respond(boundResponse(1))
	require.NotNil(t, c.next().GetBound(), "the first of the two is answered all the same")
	require.EqualValues(t, 2, h.counter("refused_invalid_argument"))
	require.EqualValues(t, 1, h.counter("refused_unknown_group"))
}

func TestTooManyRequestsInFlight(t *testing.T) { synctest.Test(t, testTooManyRequestsInFlight) }

func testTooManyRequestsInFlight(t *testing.T) {
	h := start(t, func(o *rpc.Options) { o.RequestsMax = 4 })
	c := h.clientStream(t)
	const most = 4 + 1<<15 // with the room for parked requests
	var frame []*pb.Request
	for i := range uint64(most + 2) {
		frame = append(frame, bound(i))
	}
	c.send(frame...)
	require.Equal(t, pb.Code_CODE_OVERLOADED, c.refused(most))
	require.Equal(t, pb.Code_CODE_OVERLOADED, c.refused(most+1))
	requests := h.handler.take(most)
	requests[2].respond(boundResponse(2))
	require.EqualValues(t, 2, c.next().GetId())
	c.send(bound(most + 2))
	require.EqualValues(t, most+2, h.handler.take(1)[0].request.GetId(), "there is room again")
}

// When too many responses are queued, the node stops reading from that client only.
func TestBackpressureOnNonReadingClient(t *testing.T) {
	synctest.Test(t, testBackpressureOnNonReadingClient)
}

func testBackpressureOnNonReadingClient(t *testing.T) {
	h := start(t, func(o *rpc.Options) { o.RequestsMax = 4 })
	ctx, cancel := context.WithCancel(t.Context())
	stream, err := pb.NewSessionServiceClient(connect(t, h.Addr())).Session(ctx)
	require.NoError(t, err)
	require.NoError(t, stream.Send(&pb.SessionRequest{Version: 1}))
	var sent atomic.Uint64
	stopped := make(chan struct{})
	go func() {
		defer close(stopped)
		frame := &pb.SessionRequest{}
		for i := range uint64(10_000) {
			frame.Requests = append(frame.Requests, bound(i))
		}
		for stream.Send(frame) == nil {
			sent.Add(uint64(len(frame.Requests)))
		}
	}()
	h.handler.take(4)
	last := uint64(0)
	testutil.Within(t, func() bool {
		before := last
		last = sent.Load()
		return last > 0 && last == before
	}, testTimeout, 100*time.Millisecond, "the client is never stopped")
	require.Less(t, h.counter("refused_overloaded"), last)
	other := h.clientStream(t)
	h.handler.answer(func(*pb.Request) *pb.Response { return boundResponse(1) })
	other.send(bound(1))
	require.NotNil(t, other.next().GetBound())
	select {
	case <-stopped:
		require.Fail(t, "the stream was ended")
	default:
	}
	cancel()
	<-stopped
}

func TestDuplicateResponseIsIgnored(t *testing.T) { synctest.Test(t, testDuplicateResponseIsIgnored) }

func testDuplicateResponseIsIgnored(t *testing.T) {
	h := start(t, nil)
	c := h.clientStream(t)
	c.send(bound(1))
	request := h.handler.take(1)[0]
	var all sync.WaitGroup
	for i := range 16 {
		all.Go(func() { request.respond(boundResponse(uint64(i))) })
	}
	all.Wait()
	require.EqualValues(t, 1, c.next().GetId())
	require.EqualValues(t, 15, h.counter("answers_repeated"))
	c.send(bound(2))
	h.handler.take(1)[0].respond(boundResponse(2))
	require.EqualValues(t, 2, c.next().GetId(), "no second answer came")
}

func TestEmptyResponseBecomesError(t *testing.T) { synctest.Test(t, testEmptyResponseBecomesError) }

func testEmptyResponseBecomesError(t *testing.T) {
	h := start(t, nil)
	c := h.clientStream(t)
	for i, response := range []*pb.Response{nil, {}} {
		c.send(bound(uint64(i)))
		h.handler.take(1)[0].respond(response)
		require.Equal(t, pb.Code_CODE_INTERNAL, c.refused(uint64(i)))
	}
}

func TestResponsesToEndedStreamAreDropped(t *testing.T) {
	synctest.Test(t, testResponsesToEndedStreamAreDropped)
}

func testResponsesToEndedStreamAreDropped(t *testing.T) {
	h := start(t, nil)
	ctx, cancel := context.WithCancel(t.Context())
	stream, err := pb.NewSessionServiceClient(connect(t, h.Addr())).Session(ctx)
	require.NoError(t, err)
	require.NoError(t, stream.Send(&pb.SessionRequest{Version: 1, Requests: []*pb.Request{bound(1), bound(2)}}))
	requests := h.handler.take(2)
	cancel()
	testutil.Within(t, func() bool { return h.counter("sessions_open") == 0 }, testTimeout, time.Millisecond)
	requests[0].respond(boundResponse(1))
	requests[1].respond(boundResponse(1))
	require.EqualValues(t, 2, h.counter("answers_lost"))
}

func TestHalfClosedStreamGetsItsResponses(t *testing.T) {
	synctest.Test(t, testHalfClosedStreamGetsItsResponses)
}

func testHalfClosedStreamGetsItsResponses(t *testing.T) {
	h := start(t, nil)
	c := h.clientStream(t)
	c.send(bound(1))
	require.NoError(t, c.CloseSend())
	h.handler.take(1)[0].respond(boundResponse(1))
	require.EqualValues(t, 1, c.next().GetId())
	_, err := c.Recv()
	require.ErrorIs(t, err, io.EOF)
}

func TestHandshakeRejectsWrongClusterOrVersion(t *testing.T) {
	synctest.Test(t, testHandshakeRejectsWrongClusterOrVersion)
}

func testHandshakeRejectsWrongClusterOrVersion(t *testing.T) {
	h := start(t, nil)
	other := [16]byte{2}
	for _, test := range []struct {
		name  string
		first *pb.SessionRequest
		code  pb.Code
	}{
		{"version", &pb.SessionRequest{Version: 2}, pb.Code_CODE_VERSION},
		{"no version", &pb.SessionRequest{Cluster: clusterOne[:]}, pb.Code_CODE_VERSION},
		{"cluster", &pb.SessionRequest{Version: 1, Cluster: other[:]}, pb.Code_CODE_WRONG_CLUSTER},
		{"a short cluster", &pb.SessionRequest{Version: 1, Cluster: clusterOne[:15]}, pb.Code_CODE_WRONG_CLUSTER},
	} {
		testutil.Step(t, test.name, func(t *testing.T) {
			c := h.bare(t)
			test.first.Requests = []*pb.Request{bound(1), bound(2)}
			require.NoError(t, c.Send(test.first))
			c.awaitHandshake()
			require.Equal(t, test.code, c.refused(1))
			require.Equal(t, test.code, c.refused(2))
			_, err := c.Recv()
			require.Equal(t, codes.FailedPrecondition, status.Code(err))
		})
	}
	require.Empty(t, h.handler.kept, "nothing was handed on")
}

func TestHandshakeWithoutClusterID(t *testing.T) {
	synctest.Test(t, testHandshakeWithoutClusterID)
}

func testHandshakeWithoutClusterID(t *testing.T) {
	h := start(t, nil)
	h.handler.answer(func(*pb.Request) *pb.Response { return boundResponse(1) })
	c := h.bare(t)
	require.NoError(t, c.Send(&pb.SessionRequest{Version: 1, Requests: []*pb.Request{bound(1)}}))
	c.awaitHandshake()
	require.EqualValues(t, 1, c.next().GetId())
}

// Silent streams do not exhaust the stream limit.
func TestSilentStreamsTimeOut(t *testing.T) { synctest.Test(t, testSilentStreamsTimeOut) }

func testSilentStreamsTimeOut(t *testing.T) {
	h := start(t, func(o *rpc.Options) { o.SessionsMax = 2; o.HandshakeTimeout = 50 * time.Millisecond })
	h.handler.answer(func(*pb.Request) *pb.Response { return boundResponse(1) })
	c, mute := h.clientStream(t), h.bare(t)
	_, err := mute.Recv()
	require.Equal(t, codes.DeadlineExceeded, status.Code(err))
	testutil.Within(t, func() bool { return h.counter("sessions_open") == 1 }, testTimeout, time.Millisecond)
	other := h.clientStream(t)
	for _, awaitHandshake := range []*client{c, other} {
		awaitHandshake.send(bound(1)) // although there was no request for longer than that
		require.EqualValues(t, 1, awaitHandshake.next().GetId())
	}
}

// A client over the limit is rejected at once, with a message and machine-readable details, and the node counts it.
func TestTooManyStreams(t *testing.T) { synctest.Test(t, testTooManyStreams) }

func testTooManyStreams(t *testing.T) {
	h := start(t, func(o *rpc.Options) { o.SessionsMax = 1 })
	c := h.clientStream(t)
	c.send(bound(1))
	h.handler.take(1)
	_, err := h.bare(t).Recv()
	require.Equal(t, codes.ResourceExhausted, status.Code(err))
	require.ErrorContains(t, err, "reached its limit of 1 client streams")
	require.Len(t, status.Convert(err).Details(), 1)
	full, typed := status.Convert(err).Details()[0].(*pb.Error)
	require.True(t, typed)
	require.Equal(t, pb.Code_CODE_OVERLOADED, full.GetCode())
	require.Equal(t, "sessions", full.GetLimitName())
	require.Equal(t, []uint64{1, 1, 1}, []uint64{h.counter("sessions_refused"), h.counter("sessions_open"), h.counter("sessions_max")})
}

func TestNotPrimaryErrorHasPrimaryAddress(t *testing.T) {
	synctest.Test(t, testNotPrimaryErrorHasPrimaryAddress)
}

func testNotPrimaryErrorHasPrimaryAddress(t *testing.T) {
	h := start(t, nil)
	refusal := &pb.Error{Code: pb.Code_CODE_NOT_PRIMARY, View: 3} // the handler uses it again
	h.handler.answer(func(*pb.Request) *pb.Response { return &pb.Response{Body: &pb.Response_Error{Error: refusal}} })
	c := h.clientStream(t)
	for primary, address := range map[replication.ReplicaID]string{0: "", 1: "", 2: "other:1", 3: ""} {
		h.replicator.set(replication.Status{Primary: primary})
		c.send(bound(1))
		response := c.next().GetError()
		require.Equal(t, address, response.GetPrimaryAddress(), "primary %d", primary)
		require.EqualValues(t, 3, response.GetView())
	}
	require.Empty(t, refusal.GetPrimaryAddress())
}
