package fastio

import (
	"bytes"
	"io"
	"net"
	"os"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/testing/testutil"
)

func TestMain(m *testing.M) { testutil.Main(m) }

func onBothPaths(t *testing.T, test func(t *testing.T, fast bool)) {
	for name, fast := range map[string]bool{"fast": true, "portable": false} {
		t.Run(name, func(t *testing.T) {
			t.Setenv(PortableVariable, strconv.FormatBool(!fast))
			test(t, fast)
		})
	}
}

func TestSwitch(t *testing.T) {
	for value, fast := range map[string]bool{"": true, "0": true, "false": true, "1": false, "yes": false} {
		t.Setenv(PortableVariable, value)
		require.Equal(t, fast && !raceDetector, NewFile(nil).fast, "%q", value)
	}
}

func TestConn(t *testing.T) {
	onBothPaths(t, func(t *testing.T, fast bool) {
		listener, err := net.Listen("tcp", "127.0.0.1:0")
		require.NoError(t, err)
		defer listener.Close()
		client, err := Dial(t.Context(), listener.Addr().String(), time.Minute)
		require.NoError(t, err)
		accepted, err := listener.Accept()
		require.NoError(t, err)
		server := Wrap(accepted, time.Minute)
		require.Equal(t, fast && !raceDetector, server != accepted)

		require.NoError(t, server.SetReadDeadline(time.Now().Add(time.Millisecond)))
		_, err = server.Read(make([]byte, 1))
		require.ErrorIs(t, err, os.ErrDeadlineExceeded)
		require.NoError(t, server.SetReadDeadline(time.Time{}))

		want := bytes.Repeat([]byte("more than the socket's buffers"), 1<<19)
		go func() {
			_, _ = client.Write(want)
			_ = client.Close()
		}()
		got, err := io.ReadAll(server)
		require.NoError(t, err)
		require.True(t, bytes.Equal(want, got))

		for err == nil {
			_, err = server.Write(want)
		}
		require.ErrorAs(t, err, new(*net.OpError))
		require.NoError(t, server.Close())
		_, err = server.Read(got)
		require.ErrorIs(t, err, net.ErrClosed)
	})
}
