package virtual

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/viewline/viewline/internal/base/env"
	"github.com/viewline/viewline/internal/testing/testutil"
	pb "github.com/viewline/viewline/proto/viewline/v1"
)

var healthyNetwork = Network{LatencyMin: 100 * time.Microsecond, LatencyMax: time.Millisecond}

func newWorld(t *testing.T, seed uint64) *World {
	before := runtime.NumGoroutine()
	w := New(Options{Seed: seed, Network: healthyNetwork, StepsMax: 1_000_000})
	t.Cleanup(func() {
		w.Close()
		testutil.Within(t, func() bool { return runtime.NumGoroutine() <= before }, time.Second, time.Millisecond, "a World leaves goroutines behind")
	})
	return w
}

// talk runs five goroutines that send values over a channel, and returns the order of arrival.
func talk(t *testing.T, seed uint64) (said string, hash uint64) {
	w := newWorld(t, seed)
	channel := make(chan int, 100)
	p := w.Machine("one", Clock{}).Start()
	var group env.Group
	for n := range 5 {
		group.Go(p, func() {
			for i := range 3 {
				require.NoError(t, env.Sleep(context.Background(), p, time.Duration(p.Uint64()%3)*time.Millisecond))
				channel <- 10*n + i
			}
		})
	}
	p.Go(func() {
		group.Wait(p)
		close(channel)
	})
	p.Go(func() {
		for {
			value, ok := env.Receive(context.Background(), p, channel)
			if !ok {
				w.Stop()
				return
			}
			said += fmt.Sprint(value, " ")
		}
	})
	require.NoError(t, w.Run(time.Second))
	return said, w.Hash()
}

func TestASeedIsDeterministic(t *testing.T) {
	ways := map[string]bool{}
	for seed := range uint64(20) {
		said, hash := talk(t, seed)
		again, same := talk(t, seed)
		require.Equal(t, said, again)
		require.Equal(t, hash, same)
		ways[said] = true
	}
	require.Len(t, ways, 20)
}

func TestClocksDiffer(t *testing.T) {
	w := newWorld(t, 1)
	exact, fast := w.Machine("exact", Clock{}).Start(), w.Machine("fast", Clock{Offset: time.Minute, PPM: 100_000}).Start()
	var ends []time.Duration
	for _, p := range []*Process{exact, fast} {
		p.AfterFunc(time.Second, func() { ends = append(ends, w.Now()) })
	}
	began := fast.Now()
	require.Equal(t, time.Minute, began.Sub(exact.Now()))
	require.NoError(t, w.Run(10*time.Second))
	require.Equal(t, 11*time.Second, fast.Now().Sub(began))
	require.InDelta(t, float64(time.Second)/1.1, float64(ends[0]), 1e4)
	require.Equal(t, time.Second, ends[1])
}

func TestASlowClockNeverGoesBack(t *testing.T) {
	w := newWorld(t, 1)
	p := w.Machine("slow", Clock{PPM: -20_000}).Start()
	for before := p.Now(); w.now < 3_000_000; before = p.Now() {
		w.now += 7
		require.False(t, p.Now().Before(before))
	}
}

func TestACrashEndsEverything(t *testing.T) {
	w := newWorld(t, 1)
	m := w.Machine("one", Clock{})
	p := m.Start()
	ended, after := 0, 0
	for range 3 {
		p.Go(func() {
			defer func() {
				ended++
				p.Go(func() { after++ })
				p.AfterFunc(0, func() { after++ })
				_ = env.Sleep(context.Background(), p, time.Millisecond)
				after++
			}()
			_ = env.Sleep(context.Background(), p, time.Hour)
			after++
		})
	}
	p.AfterFunc(time.Second, func() {
		m.Crash()
		after++
	})
	require.NoError(t, w.Run(time.Minute))
	require.Equal(t, 3, ended)
	require.Zero(t, after)
	require.True(t, p.Dead())
	m.Start().AfterFunc(time.Second, func() { after++ })
	require.NoError(t, w.Run(time.Minute))
	require.Equal(t, 1, after)
}

func TestAPanicIsReported(t *testing.T) {
	w := newWorld(t, 1)
	w.Machine("one", Clock{}).Start().Go(func() { panic("ouch") })
	err := w.Run(time.Second)
	require.ErrorIs(t, err, ErrPanic)
	require.ErrorContains(t, err, "ouch")
	require.ErrorContains(t, err, "TestAPanicIsReported")
}

func TestAFrozenMachineRunsNothing(t *testing.T) {
	w := newWorld(t, 1)
	m := w.Machine("one", Clock{})
	at := time.Duration(0)
	m.Start().AfterFunc(time.Second, func() { at = w.Now() })
	m.Freeze(5 * time.Second)
	require.NoError(t, w.Run(time.Minute))
	require.Equal(t, 5*time.Second, at)
}

func TestASuspendedMachineLosesTime(t *testing.T) {
	for _, thawed := range []time.Duration{3 * time.Second, 5 * time.Second} {
		w := newWorld(t, 1)
		m := w.Machine("one", Clock{})
		p := m.Start()
		began := p.Now()
		var fired, read []time.Duration
		for _, wait := range []time.Duration{time.Second, 10 * time.Second} {
			p.AfterFunc(wait, func() { fired, read = append(fired, w.Now()), append(read, p.Now().Sub(began)) })
		}
		canceled := p.AfterFunc(time.Second, func() { t.Error("a stopped timer has fired") })
		m.Suspend(2 * time.Second)
		m.Suspend(5 * time.Second)
		require.NoError(t, w.Run(thawed))
		require.Equal(t, began, p.Now())
		require.True(t, canceled.Stop())
		m.Thaw()
		require.NoError(t, w.Run(time.Minute))
		require.Equal(t, []time.Duration{thawed + time.Second, thawed + 10*time.Second}, fired)
		require.Equal(t, []time.Duration{time.Second, 10 * time.Second}, read)
	}
}

// echo responds to each frame with its version plus one, and to NodeStatus with a fixed version.
type echo struct {
	pb.UnimplementedSessionServiceServer
	pb.UnimplementedAdminServiceServer
	gone int
}

func (e *echo) Session(stream grpc.BidiStreamingServer[pb.SessionRequest, pb.SessionResponse]) error {
	for {
		frame, err := stream.Recv()
		if err != nil {
			e.gone++
			return err
		}
		if frame.GetVersion() == 7 {
			return status.Error(codes.DataLoss, "seven")
		}
		if err := stream.Send(&pb.SessionResponse{Version: frame.GetVersion() + 1}); err != nil {
			return err
		}
	}
}

func (e *echo) NodeStatus(context.Context, *pb.NodeStatusRequest) (*pb.NodeStatusResponse, error) {
	return &pb.NodeStatusResponse{Version: "v"}, nil
}

// serve starts an echo server and a client, and runs the World until the client has finished.
func serve(t *testing.T, w *World, client func(p *Process, c *Connection)) *echo {
	e, server := &echo{}, w.Machine("server", Clock{}).Start()
	pb.RegisterSessionServiceServer(server, e)
	pb.RegisterAdminServiceServer(server, e)
	p := w.Machine("client", Clock{}).Start()
	through := false
	p.AfterFunc(0, func() {
		client(p, p.Connect("server"))
		through = true
	})
	require.NoError(t, w.Run(time.Minute))
	require.True(t, through)
	return e
}

func TestCalls(t *testing.T) {
	w := newWorld(t, 1)
	e := serve(t, w, func(p *Process, c *Connection) {
		ctx, cancel := context.WithCancel(context.Background())
		node, err := pb.NewAdminServiceClient(c).NodeStatus(ctx, &pb.NodeStatusRequest{})
		require.NoError(t, err)
		require.Equal(t, "v", node.GetVersion())
		_, err = pb.NewAdminServiceClient(c).TransferPrimary(ctx, &pb.TransferPrimaryRequest{})
		require.Equal(t, codes.Unimplemented, status.Code(err))
		stream, err := pb.NewSessionServiceClient(c).Session(ctx)
		require.NoError(t, err)
		for i := range uint32(5) {
			require.NoError(t, stream.Send(&pb.SessionRequest{Version: i}))
		}
		for i := range uint32(5) {
			answer, err := stream.Recv()
			require.NoError(t, err)
			require.Equal(t, i+1, answer.GetVersion())
		}
		require.NoError(t, stream.Send(&pb.SessionRequest{Version: 7}))
		_, err = stream.Recv()
		require.Equal(t, codes.DataLoss, status.Code(err))
		stream, err = pb.NewSessionServiceClient(c).Session(ctx)
		require.NoError(t, err)
		cancel()
		_, err = stream.Recv()
		require.Equal(t, codes.Canceled, status.Code(err))
		require.NoError(t, c.Close())
	})
	require.Equal(t, 1, e.gone)
}

func TestBrokenConnections(t *testing.T) {
	w := newWorld(t, 1)
	var server, client *Machine
	e := serve(t, w, func(p *Process, c *Connection) {
		server, client = w.machines[0], w.machines[1]
		open := func() grpc.BidiStreamingClient[pb.SessionRequest, pb.SessionResponse] {
			stream, err := pb.NewSessionServiceClient(c).Session(context.Background())
			require.NoError(t, err)
			require.NoError(t, stream.Send(&pb.SessionRequest{}))
			return stream
		}
		stream := open()
		w.Block(server, client) // holds back the response
		began := w.Now()
		w.after(time.Second, nil, true, func() { w.Unblock(server, client) })
		_, err := stream.Recv()
		require.NoError(t, err)
		require.GreaterOrEqual(t, w.Now()-began, time.Second)
		w.Sever(server, client)
		_, err = stream.Recv()
		require.Equal(t, codes.Unavailable, status.Code(err))
		stream = open()
		_, err = stream.Recv()
		require.NoError(t, err)
		server.Crash()
		_, err = stream.Recv()
		require.Equal(t, codes.Unavailable, status.Code(err))
		_, err = pb.NewSessionServiceClient(c).Session(context.Background())
		require.ErrorContains(t, err, "Error while dialing: dial server: connection refused")
		w.Block(client, server)
		limited, cancel := env.WithTimeout(context.Background(), p, time.Second)
		defer cancel()
		_, err = pb.NewSessionServiceClient(c).Session(limited)
		require.Equal(t, codes.DeadlineExceeded, status.Code(err))
	})
	require.Equal(t, 1, e.gone)
}

func TestFlowControlBlocksTheSender(t *testing.T) {
	w := newWorld(t, 1)
	serve(t, w, func(p *Process, c *Connection) {
		ctx, cancel := env.WithTimeout(context.Background(), p, time.Second)
		defer cancel()
		stream, err := pb.NewSessionServiceClient(c).Session(ctx)
		require.NoError(t, err)
		w.machines[0].Freeze(500 * time.Millisecond)
		began := w.Now()
		for range 3 {
			require.NoError(t, stream.Send(&pb.SessionRequest{Cluster: make([]byte, 50_000)}))
		}
		require.Greater(t, w.Now()-began, 400*time.Millisecond)
	})
}

func TestDatagrams(t *testing.T) {
	w := newWorld(t, 1)
	network := healthyNetwork
	network.Loss, network.Repeat = 300, 300
	w.SetNetwork(network)
	from, to := w.Machine("from", Clock{}).Start(), w.Machine("to", Clock{})
	to.Start()
	count, order := 0, []int{}
	for i := range 1000 {
		from.Post(to, func() {
			count++
			order = append(order, i)
		})
	}
	require.NoError(t, w.Run(time.Second))
	require.InDelta(t, 910, count, 60)
	require.False(t, slices.IsSorted(order))
	w.Block(from.machine, to)
	from.Post(to, func() { count = 0 })
	require.NoError(t, w.Run(time.Second))
	require.NotZero(t, count)
}

func TestStepLimitStopsAnEndlessRun(t *testing.T) {
	w := newWorld(t, 1)
	w.options.StepsMax = 1000
	p := w.Machine("one", Clock{}).Start()
	p.AfterFunc(0, func() {
		for env.Sleep(context.Background(), p, 0) == nil {
			continue
		}
	})
	require.True(t, errors.Is(w.Run(time.Second), ErrStuck))
}

func BenchmarkTimers(b *testing.B) {
	w := New(Options{})
	defer w.Close()
	p := w.Machine("one", Clock{}).Start()
	left := b.N
	var next func()
	next = func() {
		if left--; left > 0 {
			p.AfterFunc(time.Microsecond, next)
		}
	}
	p.AfterFunc(0, next)
	_ = w.Run(time.Hour)
}
