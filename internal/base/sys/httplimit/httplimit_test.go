package httplimit

import (
	"bufio"
	"io"
	"net"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/testing/memnet"
)

// site is a server for two connections. The query of a request is the time that it takes.
type site struct {
	t       *testing.T
	network *memnet.Network
	server  *http.Server
}

func onSite(t *testing.T, test func(*testing.T, *site)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		s := &site{t: t, network: memnet.New(), server: &http.Server{ReadHeaderTimeout: time.Hour}}
		s.server.Handler = http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
			takes, _ := time.ParseDuration(r.URL.RawQuery)
			select {
			case <-time.After(takes):
			case <-t.Context().Done():
			}
		})
		inner, err := s.network.Listen("server")
		require.NoError(t, err)
		limited := Listener(s.server, inner, 2)
		go func() { assert.ErrorIs(t, s.server.Serve(limited), http.ErrServerClosed) }()
		defer s.server.Close()
		test(t, s)
	})
}

func request(takes time.Duration) string {
	return "GET /?" + takes.String() + " HTTP/1.1\r\nHost: server\r\n\r\n"
}

// dial opens a connection, and sends a text.
func (s *site) dial(text string) net.Conn {
	conn, err := s.network.Dial(s.t.Context(), "client", "server")
	require.NoError(s.t, err)
	s.send(conn, text)
	return conn
}

func (s *site) send(conn net.Conn, text string) {
	if text != "" {
		_, err := io.WriteString(conn, text)
		require.NoError(s.t, err)
	}
	time.Sleep(5 * time.Millisecond) // it arrives
}

// await returns the time until a response arrives, without the network's latency.
func (s *site) await(conn net.Conn) time.Duration {
	began := time.Now()
	response, err := http.ReadResponse(bufio.NewReader(conn), nil)
	require.NoError(s.t, err)
	require.NoError(s.t, response.Body.Close())
	return time.Since(began).Round(100 * time.Millisecond)
}

func TestAnIdleConnectionIsReplaced(t *testing.T) {
	for name, text := range map[string]string{"silent": "", "half a header": request(0)[:25], "used": request(0)} {
		t.Run(name, func(t *testing.T) {
			onSite(t, func(t *testing.T, s *site) {
				recent := s.dial("")
				idle := s.dial(text)
				s.send(recent, request(0))
				s.await(recent)
				require.Equal(t, grace, s.await(s.dial(request(0))))
				require.NoError(t, idle.SetReadDeadline(time.Now().Add(time.Second)))
				_, err := io.ReadAll(idle)
				require.NoError(t, err)
				s.send(recent, request(0))
				require.Zero(t, s.await(recent))
			})
		})
	}
}

func TestRequestsKeepTheirConnections(t *testing.T) {
	onSite(t, func(t *testing.T, s *site) {
		long := s.dial(request(time.Minute))
		short := s.dial(request(time.Second))
		require.Equal(t, time.Second+grace, s.await(s.dial(request(0))))
		s.await(short)
		s.await(long)
	})
}

func TestAClosedConnectionMakesRoomAtOnce(t *testing.T) {
	onSite(t, func(t *testing.T, s *site) {
		s.dial("")
		leaving := s.dial("")
		waiting := s.dial(request(0))
		require.NoError(t, leaving.Close())
		require.Zero(t, s.await(waiting))
	})
}

func TestCloseEndsAWaitForRoom(t *testing.T) {
	onSite(t, func(t *testing.T, s *site) {
		s.dial(request(time.Minute))
		s.dial(request(time.Minute))
		waiting := s.dial("")
		began := time.Now()
		require.NoError(t, s.server.Close())
		_, err := io.ReadAll(waiting)
		require.NoError(t, err)
		require.Less(t, time.Since(began), grace/10)
	})
}
