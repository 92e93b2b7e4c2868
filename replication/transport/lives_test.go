package transport_test

import (
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/testutil"
	"github.com/viewline/viewline/replication/transport"
)

// TestLaterIncarnationIsReachedAtNewAddress checks that a replica that has lost its disk is reached at its new address
// before its group knows that address. The member's own incarnation is reached only at the member's address, because
// another process may be a clone.
func TestLaterIncarnationIsReachedAtNewAddress(t *testing.T) {
	synctest.Test(t, testALaterLifeIsAnsweredElsewhere)
}

func testALaterLifeIsAnsweredElsewhere(t *testing.T) {
	a, b, later, clone := open(t, transport.Options{}), open(t, transport.Options{}), openNamed(t), openNamed(t)
	one := a.join(t, 5, 1, map[uint32]string{2: b.address})
	var atOne, atB, atLater, atClone inbox
	one.Receive(atOne.receive)
	b.join(t, 5, 2, map[uint32]string{1: a.address}).Receive(atB.receive)
	copied := clone.join(t, 5, 2, map[uint32]string{1: a.address})
	copied.Receive(atClone.receive)
	returns, err := later.Group(transport.Local{Group: 5, Replica: 2, Incarnation: 8}, map[uint32]string{1: a.address})
	require.NoError(t, err)
	returns.Receive(atLater.receive)

	sendUntil(t, returns, 1, "nobody knows of lives", &atOne)
	sendUntil(t, one, 2, "so the member is answered", &atB)
	require.Empty(t, atLater.all())

	one.SetIncarnations(map[uint32]uint64{2: 7})
	sendUntil(t, returns, 1, "a later life", &atOne)
	sendUntil(t, copied, 1, "a clone", &atOne)
	sendUntil(t, one, 2, "an answer", &atLater)
	sendUntil(t, one, 2, "an answer too", &atB)
	require.Empty(t, atClone.all())

	ways := a.Counters()["ways"]
	one.SetIncarnations(map[uint32]uint64{2: 8})
	require.Equal(t, ways-1, a.Counters()["ways"], "it is the member, whom Reach names")
	one.SetIncarnations(map[uint32]uint64{2: 7})
	later.stop(t)
	again := openNamed(t)
	returns, err = again.Group(transport.Local{Group: 5, Replica: 2, Incarnation: 9}, map[uint32]string{1: a.address})
	require.NoError(t, err)
	sendUntil(t, returns, 1, "one more life", &atOne)
	require.Equal(t, ways, a.Counters()["ways"])
	again.stop(t)
	testutil.Eventually(t, "it is not heard any more", func() bool { return a.Counters()["ways"] == ways-1 })
}
