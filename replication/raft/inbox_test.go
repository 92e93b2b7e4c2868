package raft

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestInboxAcceptsAnyRequestUntilItIsFull(t *testing.T) {
	i := newInbox(10, 100)
	require.True(t, i.put(incoming{bytes: 1}))
	require.True(t, i.put(incoming{bytes: 1000}), "a small one does not keep it out")
	require.False(t, i.put(incoming{bytes: 1}))
	for range 2 {
		_, ok := i.pop()
		require.True(t, ok)
	}
	require.True(t, i.put(incoming{bytes: 1}))
}
