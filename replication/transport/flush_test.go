package transport

import (
	"bytes"
	"context"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	"github.com/viewline/viewline/internal/testing/memnet"
)

// slowSocket delays its writes, and counts the PREPAREs in them.
type slowSocket struct {
	net.Conn
	delay, prepares atomic.Int64
}

func (s *slowSocket) Write(data []byte) (int, error) {
	time.Sleep(time.Duration(s.delay.Load()))
	s.prepares.Add(int64(bytes.Count(data, []byte("PREPARE"))))
	return s.Conn.Write(data)
}

// connectThrough returns replica 1, which reaches replica 2 through the socket. Replica 3 is unreachable.
func connectThrough(t *testing.T, socket *slowSocket) (group *Group) {
	network, addresses := memnet.New(), map[uint32]string{2: "127.0.0.1:2", 3: "127.0.0.1:3"}
	listener, err := network.Listen(addresses[2])
	require.NoError(t, err)
	server := grpc.NewServer(grpc.UnknownServiceHandler(func(_ any, stream grpc.ServerStream) error {
		err := stream.SendHeader(nil)
		<-stream.Context().Done()
		return err
	}))
	go func() { _ = server.Serve(listener) }()
	t.Cleanup(server.Stop)
	dial := grpc.WithContextDialer(func(ctx context.Context, address string) (net.Conn, error) {
		conn, err := network.Dial(ctx, "", address)
		if err != nil {
			return nil, err
		}
		socket.Conn = conn
		return group.route(2).progress.observe(socket), nil
	})
	node, err := New(Options{Cluster: [16]byte{1}, Dial: []grpc.DialOption{dial}})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, node.Close()) })
	group, err = node.Group(Local{Group: 1, Replica: 1}, addresses)
	require.NoError(t, err)
	group.Send(2, []byte("hello"))
	return group
}

func TestFlushWaitsForTheSocket(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		socket := &slowSocket{}
		group := connectThrough(t, socket)
		const fast, stalled = flushTimeout / 10, 100 * flushTimeout
		for _, step := range []struct {
			name               string
			pause, delay, wait time.Duration
			written            int
		}{
			{name: "a healthy peer", pause: time.Second, delay: fast, wait: fast, written: 1},
			{name: "the socket stalls", delay: stalled, wait: flushTimeout, written: 1},
			{name: "the slow peer is skipped", delay: stalled, written: 1},
			{name: "it has caught up", pause: time.Second, delay: fast, wait: fast, written: 4},
		} {
			time.Sleep(step.pause)
			socket.delay.Store(int64(step.delay))
			began := time.Now()
			group.Send(2, []byte("PREPARE"))
			group.Send(3, []byte("PREPARE"))
			group.Flush()
			require.EqualValues(t, step.written, socket.prepares.Load(), step.name)
			require.Equal(t, step.wait, time.Since(began), step.name)
		}
		socket.delay.Store(0)
	})
}
