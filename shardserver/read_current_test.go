package shardserver

import (
	"errors"
	"fmt"
	"math"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/txn"
)

// fetchDelay is the duration of the coordinator's round.
const fetchDelay = time.Millisecond

type localCoordinator func() (ts, mark txn.Timestamp)

func (c localCoordinator) Provisional() (ts, mark txn.Timestamp) { return c() }

// besideCoordinator gives the first replica of shard 1 a coordinator in its process.
func besideCoordinator(c *cluster, local localCoordinator) *Server {
	server := c.shards[1].servers[0]
	server.loop.Step(func() { server.options.LocalCoordinator = func() Coordinator { return local } })
	c.timestampDelay.Store(int64(fetchDelay))
	return server
}

// provisional is the method of a coordinator that remains the primary.
func (c *cluster) provisional() (ts, mark txn.Timestamp) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.allocate(), math.MaxUint64
}

func readEarlyAtAReplacedPrimary(t *testing.T, c *cluster) (wrong string) {
	server, group, oid := besideCoordinator(c, c.provisional), c.shards[1].group, c.key(1, 0)
	group.members[0].lag()
	group.elect(group.members[1], group.members[0])
	pass(10 * fetchDelay)
	(&sequence{}).put(t, c, 1, oid, "new")
	if response := ask(t, server, currentRequest(oid)); response.GetError() == nil {
		return fmt.Sprintf("a new snapshot has %q after \"new\" was written", requireOne(t, response).GetValue())
	}
	return ""
}

func readBesideAReplacedCoordinator(t *testing.T, c *cluster) (wrong string) {
	last := c.newTimestamp()
	besideCoordinator(c, func() (ts, mark txn.Timestamp) { return last, last })
	return readCurrentAfterAnotherShard(t, c)
}

func TestBarrierOverlapsTheRoundOfTheCoordinator(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		oid, primary := c.key(1, 0), c.shards[1].group.members[0]
		(&sequence{}).put(t, c, 1, oid, "old")
		read := begin(besideCoordinator(c, c.provisional), currentRequest(oid), time.Time{})
		require.False(t, read.done(), "the coordinator has not confirmed the timestamp")
		primary.hold(true, true)
		defer primary.release()
		pass(fetchDelay)
		require.True(t, read.done(), "it needs no later barrier")
		requireValue(t, "old", read.await(t))
	})
}

func TestUnconfirmedProvisionalTimestampIsNotUsed(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		server := besideCoordinator(c, c.provisional)
		c.setCoordinatorErr(errors.New("no quorum"))
		response := ask(t, server, currentRequest(c.key(1, 0))).GetSnapshot()
		require.NotNil(t, response)
		require.Zero(t, response.GetTimestamp())
	})
}

func TestReadsDoNotWaitForAHungLocalCoordinator(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		oid, hang := c.key(1, 0), make(chan struct{})
		defer close(hang)
		(&sequence{}).put(t, c, 1, oid, "old")
		var calls atomic.Int64
		server := besideCoordinator(c, func() (ts, mark txn.Timestamp) {
			calls.Add(1)
			<-hang
			return c.provisional()
		})
		for range 3 {
			requireValue(t, "old", ask(t, server, currentRequest(oid)))
		}
		require.EqualValues(t, 1, calls.Load())
	})
}
