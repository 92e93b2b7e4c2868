package grants

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestAVersionIsInForceOnceAllHoldersConfirmOrExpire(t *testing.T) {
	h := NewHolders(0, 0)
	require.EqualValues(t, 1, h.InForce(1, 0), "a new cluster waits for no earlier primary")
	h.Sent(7, nil, 1, 100)
	h.Sent(8, nil, 1, 200)
	h.Sent(7, new(uint64(2)), 2, 300)
	require.EqualValues(t, 1, h.InForce(2, 200+ExpiredMillis-1))
	require.EqualValues(t, 2, h.InForce(2, 200+ExpiredMillis))
}

func TestHoldersBeyondTheLimitAreUntracked(t *testing.T) {
	h := NewHolders(0, 0)
	for process := range uint64(holdersMax) {
		h.known = append(h.known, holder{process: process, version: 1, until: 10})
	}
	h.Sent(holdersMax, nil, 1, 5)
	require.Len(t, h.known, holdersMax)
	require.Zero(t, h.InForce(2, ExpiredMillis))
	require.EqualValues(t, 2, h.InForce(2, 5+ExpiredMillis))
}
