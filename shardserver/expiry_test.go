package shardserver

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
)

// TestOnlyAReadNearAnExpiryNeedsTheCoordinator: without a timestamp, it fails rather than return a value that may have expired.
func TestOnlyAReadNearAnExpiryNeedsTheCoordinator(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, 1, newest)
		defer c.close()
		server, s, x := c.shards[1].primary(), &sequence{}, c.key(1, 0)
		requireStatus(t, txn.StatusCommitted, txn.ReasonNone, ask(t, server, onePhaseRequest(s.writing(c, txn.WriteEntry{OID: x, Kind: txn.Put, Lasts: 10_000}))))
		read := func() *pb.Response { return ask(t, server, readRequest(pb.ReadMode_READ_MODE_LATEST, x)) }
		c.setSilent(errors.New("no primary"))
		require.True(t, read().GetRead().GetValues()[0].GetPresent())
		time.Sleep(11 * time.Second)
		requireCode(t, pb.Code_CODE_UNAVAILABLE, read())
	})
}

// TestAReadIsConfirmedAfterItsTimestamp: the primary may be replaced after it has confirmed the read, and its successor may renew
// the key. So it reports the key as expired only after another confirmation.
func TestAReadIsConfirmedAfterItsTimestamp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, 1, newest)
		defer c.close()
		server, s, x := c.shards[1].primary(), &sequence{}, c.key(1, 0)
		requireStatus(t, txn.StatusCommitted, txn.ReasonNone, ask(t, server, onePhaseRequest(s.writing(c, txn.WriteEntry{OID: x, Kind: txn.Put, Lasts: 100}))))
		time.Sleep(200 * time.Millisecond)
		primary := c.shards[1].group.members[0]
		primary.hold(false, true)
		read := begin(server, readRequest(pb.ReadMode_READ_MODE_LATEST, x), time.Time{})
		synctest.Wait()
		primary.group.mu.Lock()
		first := primary.barriers[0]
		primary.barriers = nil
		primary.group.mu.Unlock()
		first()
		require.False(t, read.answered(), "it needs a second round")
		primary.release()
		require.False(t, read.await(t).GetRead().GetValues()[0].GetPresent())
	})
}
