package waitqueue

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// A client can reconnect before the shard notices that its earlier stream has ended.
func TestARunDoesNotWaitForItsEarlierStream(t *testing.T) {
	s := stage{newTable()}
	require.True(t, s.read(1, Run{LastWait: true}, "A"))
	owner := ownerOf(1)
	owner.ID.Stream++
	r := s.Open(owner, start(), timeout)
	s.AddExpected(r, "a", true)
	require.False(t, s.TakeTurn(r, []string{"a"}).Found())
}
