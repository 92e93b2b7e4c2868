package bench

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/cluster"
)

func TestValidationReservesNoPorts(t *testing.T) {
	const ports = 1 << 16
	largest := OwnOptions{Shards: cluster.ShardsMax, Replicas: cluster.ReplicasMax}
	for needed := 0; needed <= ports; needed += largest.Shards * largest.Replicas {
		require.NoError(t, largest.Validate())
	}
}
