package rpc_test

import (
	"runtime"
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
)

// heap returns the memory in use after a garbage collection.
func heap() int64 {
	runtime.GC()
	runtime.GC() // the contents of a sync.Pool survive one collection
	var stats runtime.MemStats
	runtime.ReadMemStats(&stats)
	return int64(stats.HeapAlloc)
}

// TestNonReadingClientsUseBoundedMemory request far more data than the node may hold for all clients. The node's memory stays
// bounded, other clients are served, and a client that finally reads gets a response to every request.
func TestNonReadingClientsUseBoundedMemory(t *testing.T) {
	testutil.SkipUnlessFullOrRace(t)
	synctest.Test(t, testNonReadingClientsUseBoundedMemory)
}

func testNonReadingClientsUseBoundedMemory(t *testing.T) {
	const hogs, requests, size, most = 32, 60, 1 << 20, 360 << 20
	h := start(t, func(o *rpc.Options) { o.ResponseBytesTotal = most })
	var highest atomic.Uint64 // written by one handler at a time
	h.handler.answer(func(*pb.Request) *pb.Response {
		highest.Store(max(highest.Load(), h.counter("answer_bytes_waiting")))
		return reading(size)
	})
	before := heap()
	var streams []*client
	for range hogs {
		c := h.clientStream(t)
		streams = append(streams, c)
		for i := range uint64(requests) {
			c.send(bound(i))
		}
	}
	testutil.Within(t, func() bool { return h.counter("requests") == hogs*requests }, testTimeout, time.Millisecond)
	grown := heap() - before
	// In addition to the counted responses: frames that are being sent, a second time in marshalled form, and the
	// clients' own memory.
	require.Less(t, grown, int64(most/2+hogs*4*size), "%d bytes were asked for", hogs*requests*size)
	require.LessOrEqual(t, highest.Load(), uint64(most/2+hogs<<17))
	require.Greater(t, highest.Load(), uint64(most/4))
	require.Positive(t, h.counter("refused_overloaded"))
	require.Zero(t, h.counter("answers_lost"))

	other := h.clientStream(t)
	for _, answer := range []func(int) *pb.Response{reading, verdict} {
		h.handler.answer(func(*pb.Request) *pb.Response { return answer(10_000) })
		for i := range uint64(100) {
			other.send(bound(i))
			require.Nil(t, other.next().GetError())
		}
	}
	read, refused := 0, 0
	for _, c := range streams {
		for range requests {
			response := c.next()
			if response.GetRead() == nil {
				require.Equal(t, pb.Code_CODE_OVERLOADED, response.GetError().GetCode())
				refused++
			} else {
				read++
			}
		}
	}
	require.Greater(t, read, hogs)
	require.Greater(t, refused, hogs*requests/2)
	testutil.Within(t, func() bool { return h.counter("answer_bytes_waiting") == 0 }, testTimeout, time.Millisecond)
	t.Logf("held at most %d bytes, heap grew by %d, %d reads answered, %d refused", highest.Load(), grown, read, refused)
}

// TestNonReadingClientTimesOut: such a client loses its stream, whether it continues to send requests or has
// finished.
func TestNonReadingClientTimesOut(t *testing.T) {
	synctest.Test(t, testNonReadingClientTimesOut)
}

func testNonReadingClientTimesOut(t *testing.T) {
	for _, last := range []bool{false, true} {
		h := start(t, func(o *rpc.Options) { o.ResponseTimeout = 50 * time.Millisecond })
		h.handler.answer(func(*pb.Request) *pb.Response { return reading(1 << 20) })
		c := h.clientStream(t)
		for i := range uint64(20) {
			c.send(bound(i))
		}
		if last {
			require.NoError(t, c.CloseSend())
		}
		testutil.Within(t, func() bool { return h.counter("sessions_open") == 0 }, testTimeout, time.Millisecond)
		testutil.Within(t, func() bool { return h.counter("answer_bytes_waiting") == 0 }, testTimeout, time.Millisecond)
		var err error
		for err == nil {
			_, err = c.Recv()
		}
		if !last { // otherwise all requests are answered, and the client gets that status
			require.Equal(t, codes.ResourceExhausted, status.Code(err))
		}
	}
}

// TestSlowReaderKeepsItsStream: in total, the client needs many times the timeout of a single frame.
func TestSlowReaderKeepsItsStream(t *testing.T) {
	synctest.Test(t, testSlowReaderKeepsItsStream)
}

func testSlowReaderKeepsItsStream(t *testing.T) {
	const pause, answers = 10 * time.Millisecond, 200
	h := start(t, func(o *rpc.Options) { o.ResponseTimeout = answers * pause / 2 })
	h.handler.answer(func(*pb.Request) *pb.Response { return reading(100 << 10) })
	c := h.clientStream(t)
	for i := range uint64(answers) {
		c.send(bound(i))
	}
	began := time.Now()
	ticker := time.NewTicker(pause)
	defer ticker.Stop()
	for range answers {
		require.NotNil(t, c.next().GetRead())
		<-ticker.C
	}
	require.Greater(t, time.Since(began), answers*pause*3/4)
}

func TestLargeRequestsKeepToTheMemory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, id := start(t, nil), uint64(0)
		c := h.clientStream(t)
		// admitted sends 12 commits of 1 MB on each of two streams, and one small request.
		admitted := func(memory int64) int {
			h.SetMemory(memory)
			writes := []*pb.WriteEntry{{Oid: []byte("k"), Value: make([]byte, 1_000_000)}}
			commit := &pb.CommitOnePhaseRequest{Transaction: &pb.Transaction{Writes: writes}}
			before := h.counter("requests")
			for _, stream := range []*client{h.clientStream(t), c} {
				for range 12 {
					id++
					stream.send(&pb.Request{Id: id, Group: 5, Body: &pb.Request_CommitOnePhase{CommitOnePhase: commit}})
				}
				time.Sleep(time.Second)
			}
			c.send(bound(0))
			time.Sleep(time.Second)
			held := h.handler.take(int(h.counter("requests") - before))
			require.NotNil(t, held[len(held)-1].request.GetBound(), "small requests still pass")
			for _, request := range held {
				request.respond(boundResponse(1))
			}
			require.Zero(t, h.counter("large_request_bytes"))
			return len(held) - 1
		}
		require.Equal(t, 9, admitted(256<<20))
		require.Equal(t, pb.Code_CODE_OVERLOADED, c.next().GetError().GetCode())
		require.Equal(t, 17, admitted(512<<20))
		require.Equal(t, 5, admitted(128<<20))
		require.Equal(t, 24, admitted(0))
	})
}
