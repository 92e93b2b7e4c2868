package transport_test

import (
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/replication/transport"
)

// The numbers in this file are those of docs/internals/FORMATS.md, as literals.

func TestLimitOfAPayload(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const limit = 20<<20 + 64<<10
		a, _, one, two := pair(t, transport.Options{})
		sizes := make(chan int, 2)
		two.Receive(func(_ uint32, payload []byte) { sizes <- len(payload) })
		one.Send(2, make([]byte, limit+1))
		require.EqualValues(t, 1, a.Counters()["dropped_oversized"])
		one.Send(2, make([]byte, limit))
		testutil.Eventually(t, "the largest payload", func() bool { return len(sizes) > 0 })
		require.Equal(t, limit, <-sizes)
	})
}

func TestLimitOfAnAddress(t *testing.T) {
	address := strings.Repeat("h", 253) + ":7"
	require.NoError(t, transport.Options{Cluster: cluster(1), Address: address}.Validate())
	require.ErrorIs(t, transport.Options{Cluster: cluster(1), Address: "h" + address}.Validate(), transport.ErrOptions)
}
