package rpc

import (
	"net"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/node/openfiles"
)

// A restarted node waits briefly for its address, but fails if another program keeps it.
func TestListenRetriesAddressInUse(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		other, err := net.Listen("tcp", "127.0.0.1:0")
		require.NoError(t, err)
		options := Options{Listen: other.Addr().String(), Cluster: [16]byte{1}}
		_, err = Open(options)
		require.ErrorIs(t, err, syscall.EADDRINUSE)
		time.AfterFunc(listenTimeout/4, func() { _ = other.Close() })
		listener, err := listen(options)
		require.NoError(t, err)
		require.NoError(t, listener.Close())
	})
}

func TestListenersShareTheBudgetOfOpenFiles(t *testing.T) {
	files := openfiles.NewBudget(64, func() int { return 1 })
	nodes := ShareBudget(nil, files, openfiles.Nodes).(*limitListener)
	gateway := ShareBudget(nil, files, openfiles.Gateway).(*limitListener)
	fill := func(l *limitListener) (accepted []*trackedConn) {
		for range files.Limit() {
			raw, _ := net.Pipe()
			if conn := l.add(raw); conn != nil {
				accepted = append(accepted, conn)
			}
		}
		return accepted
	}
	require.Len(t, fill(gateway), 8)
	accepted := fill(nodes)
	require.Len(t, accepted, 8)
	require.NoError(t, accepted[0].Close())
	require.NoError(t, accepted[0].Close())
	require.Empty(t, fill(gateway))
	require.Len(t, fill(nodes), 1)
	gateway.closeAll()
	require.Len(t, fill(nodes), 8)
}

// However many clients sessions_max allows, they can all connect, and so can all other nodes.
func TestConnectionsSufficeForAllStreams(t *testing.T) {
	for _, streams := range []int{0, 1, 16_385, 1_048_576} {
		options := Options{SessionsMax: streams}.withDefaults()
		require.Greater(t, options.ConnectionsMax, options.SessionsMax+nodeStreamsMax)
	}
}
