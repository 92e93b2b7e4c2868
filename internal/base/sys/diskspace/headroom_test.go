package diskspace

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestHeadroom(t *testing.T) {
	for totalMiB, wantMiB := range map[uint64]uint64{900: 450, 4000: 1024, 50_000: 5000, 1 << 20: 16 << 10} {
		require.Equal(t, wantMiB<<20, Headroom(totalMiB<<20), "a disk of %d MiB", totalMiB)
	}
}
