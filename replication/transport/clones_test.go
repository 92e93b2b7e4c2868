package transport_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/replication/transport"
)

// A copy of a node's directory is started while the original runs: both speak for replica 2. A node that hears both
// reports it, for as long as they run. A restarted node that speaks for the same replica is not a clone.
func TestACloneIsReported(t *testing.T) {
	t.Parallel()
	synctest.Test(t, testACloneIsReported)
}

func testACloneIsReported(t *testing.T) {
	hears := open(t, transport.Options{})
	in := &inbox{}
	hears.join(t, 5, 1, map[uint32]string{2: "127.0.0.1:1"}).Receive(in.receive)
	peers := map[uint32]string{1: hears.address, 2: "127.0.0.1:1"}
	speak := func(sites ...*transport.Group) {
		for range 250 {
			for _, from := range sites {
				from.Send(1, []byte("here"))
			}
			time.Sleep(20 * time.Millisecond) // what is tested is what comes of time
		}
	}
	before := open(t, transport.Options{})
	first := before.join(t, 5, 2, peers)
	sendUntil(t, first, 1, "first", in)
	before.stop(t)
	original := open(t, transport.Options{}).join(t, 5, 2, peers)
	speak(original)
	require.Zero(t, hears.Counters()["clones.5.2"])
	require.Zero(t, hears.log.count("two processes speak"))

	clone := open(t, transport.Options{})
	speak(original, clone.join(t, 5, 2, peers))
	require.EqualValues(t, 1, hears.Counters()["clones.5.2"])
	require.Equal(t, 1, hears.log.count("two processes speak for one replica"))
	clone.stop(t)
	speak(original)
	require.Zero(t, hears.Counters()["clones.5.2"], "it is over")
}
