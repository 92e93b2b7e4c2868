package transport

import (
	"sync"
	"testing"

	"github.com/stretchr/testify/require"
)

// Each stream has its own goroutine. The race detector checks that they share the later incarnation safely.
func TestStreamsOfALaterIncarnationShareItsConnection(t *testing.T) {
	node, err := New(Options{Cluster: [16]byte{1}})
	require.NoError(t, err)
	defer func() { require.NoError(t, node.Close()) }()
	g, err := node.Group(Local{Group: 5, Replica: 1}, nil)
	require.NoError(t, err)
	g.SetIncarnations(map[uint32]uint64{2: 7})
	var streams []*inboundStream
	var receivers sync.WaitGroup
	for range 4 {
		from := &inboundStream{
			address: "127.0.0.1:1", rejoined: map[groupReplica]bool{},
			replicas: map[replicaKey]remoteReplica{{5, 2}: {incarnation: 8}},
		}
		streams = append(streams, from)
		receivers.Go(func() { g.addRejoined(from, 2) })
	}
	receivers.Wait()
	for _, from := range streams {
		require.Len(t, *g.rejoined.Load(), 1, "until the last stream has ended")
		from.releasePeers()
	}
	require.Empty(t, *g.rejoined.Load())
}
