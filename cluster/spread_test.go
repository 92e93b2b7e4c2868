package cluster_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/cluster"
)

// TestGroupsBeginWithDifferentPrimaries: if replica n of each group runs on machine n, the primaries of a new
// cluster are spread over all machines.
func TestGroupsBeginWithDifferentPrimaries(t *testing.T) {
	onBackendsInFull(t, func(t *testing.T, backend string) {
		c := startOn(t, backend, cluster.Options{Shards: 3})
		var primaries []uint32
		for group := range uint32(4) {
			primary, err := c.Primary(within(t), group)
			require.NoError(t, err)
			primaries = append(primaries, primary)
		}
		require.Equal(t, []uint32{1, 2, 3, 1}, primaries)
	})
}
