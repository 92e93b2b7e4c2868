package transport_test

import (
	"context"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/replication/transport"
)

// slowConn is a connection that carries 4 MB a second.
type slowConn struct{ net.Conn }

func (s slowConn) Write(data []byte) (int, error) {
	time.Sleep(time.Duration(len(data)) * time.Second / 4_000_000)
	return s.Conn.Write(data)
}

// TestSendAheadOvertakesLargeFrames checks that a heartbeat arrives while a frame that takes seconds is in flight.
func TestSendAheadOvertakesLargeFrames(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		a, _, one, two := pair(t, transport.Options{Dial: []grpc.DialOption{grpc.WithContextDialer(func(ctx context.Context, address string) (net.Conn, error) {
			connection, err := network.DialContext(ctx, "tcp", address)
			return slowConn{connection}, err
		})}})
		in := &inbox{}
		two.Receive(in.receive)
		sendUntil(t, one, 2, "there is a way", in)
		large := strings.Repeat("x", 12<<20)
		one.Send(2, []byte(large))
		testutil.Eventually(t, "a heartbeat arrives", func() bool {
			one.SendAhead(2, []byte("here"))
			return in.has("here")
		})
		require.False(t, in.has(large))
		testutil.Eventually(t, "the large frame", func() bool { return in.has(large) })
		require.Zero(t, a.Counters()["dropped_oversized"])
		one.SendAhead(2, []byte("first"))
		one.Send(2, []byte("last"))
		testutil.Eventually(t, "both", func() bool { return in.has("first") && in.has("last") })
		require.Equal(t, 1, strings.Count(strings.Join(in.all(), " "), "first"),
			"the frame is not also sent on the ordinary stream")
		one.Close()
		one.SendAhead(2, []byte("harmless"))
	})
}

// TestSendAheadFallsBackToOrdinaryStream checks that payloads arrive at a peer that accepts only one stream.
func TestSendAheadFallsBackToOrdinaryStream(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, b, one, two := pair(t, transport.Options{StreamsMax: 1})
		in := &inbox{}
		two.Receive(in.receive)
		testutil.Eventually(t, "the first heartbeat arrives", func() bool {
			one.SendAhead(2, []byte("it has only this to say"))
			return in.has("it has only this to say")
		})
		sendUntil(t, one, 2, "an operation", in)
		testutil.Eventually(t, "a heartbeat arrives", func() bool {
			one.SendAhead(2, []byte("here"))
			return b.Counters()["refused_here.too_many_streams"] > 0 && in.has("here")
		})
	})
}
