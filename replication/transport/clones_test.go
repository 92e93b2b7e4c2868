package transport_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/replication/transport"
)

// TestACloneIsReported checks that a node reports two processes that send as the same replica, for as long as both run.
// A restarted node is not a clone.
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
			time.Sleep(20 * time.Millisecond) // the behaviour under test depends on elapsed time
		}
	}
	before := open(t, transport.Options{})
	first := before.join(t, 5, 2, peers)
	sendUntil(t, first, 1, "first", in)
	before.stop(t)
	original := open(t, transport.Options{}).join(t, 5, 2, peers)
	speak(original)
	require.Zero(t, hears.Counters()["clones.5.2"])
	require.Zero(t, hears.log.count("two processes send"))

	clone := open(t, transport.Options{})
	speak(original, clone.join(t, 5, 2, peers))
	require.EqualValues(t, 1, hears.Counters()["clones.5.2"])
	require.Equal(t, 1, hears.log.count("two processes send as the same replica"))
	clone.stop(t)
	speak(original)
	require.Zero(t, hears.Counters()["clones.5.2"], "the clone has stopped")
}
