package rpc

import (
	"math"
	"net"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// A restarted node waits briefly for its address, but fails if another program keeps it.
func TestListenRetriesAddressInUse(t *testing.T) {
	other, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	options := Options{Listen: other.Addr().String(), Cluster: [16]byte{1}}
	_, err = Open(options)
	require.ErrorIs(t, err, syscall.EADDRINUSE)
	time.AfterFunc(listenTimeout/4, func() { _ = other.Close() })
	n, err := Open(options)
	require.NoError(t, err)
	require.NoError(t, n.Close())
}

func TestConnectionLimitReservesFileDescriptors(t *testing.T) {
	for _, test := range []struct {
		wanted, want int
		files        uint64
	}{
		{16384, 16384, 1 << 20},
		{16384, 16384, math.MaxUint64},
		{16384, 3072, 4096},
		{16384, 768, 1024},
		{100, 100, 1024},
		{16384, 0, 0},
	} {
		require.Equal(t, test.want, capByFileLimit(test.wanted, test.files), "%d of %d", test.wanted, test.files)
	}
	most, err := connectionsMax(math.MaxInt)
	require.NoError(t, err)
	require.Positive(t, most)
	n, err := Open(Options{Listen: "127.0.0.1:0", Cluster: [16]byte{1}, ConnectionsMax: math.MaxInt})
	require.NoError(t, err)
	defer func() { require.NoError(t, n.Close()) }()
	require.Equal(t, most, n.listener.max)
}

// However many clients sessions_max allows, they can all connect, and so can all other nodes.
func TestConnectionsSufficeForAllStreams(t *testing.T) {
	for _, streams := range []int{0, 1, 16_385, 1_048_576} {
		options := Options{SessionsMax: streams}.withDefaults()
		require.Greater(t, options.ConnectionsMax, options.SessionsMax+nodeStreamsMax)
	}
}
