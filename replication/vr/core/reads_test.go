package core

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestReadQueueCompletesReadsByRound(t *testing.T) {
	var q readQueue
	q.add(1)
	q.add(2)
	q.startRound(5)
	q.add(3)
	require.Empty(t, q.complete(4, nil))
	require.Equal(t, []Read{{Token: 1, OK: true}, {Token: 2, OK: true}}, q.complete(9, nil), "read 3 has no round yet")
	q.startRound(10)
	q.add(4)
	require.Equal(t, 2, q.len())
	require.Equal(t, []Read{{Token: 3}, {Token: 4}}, q.fail(nil))
	require.Zero(t, q.len())
}
