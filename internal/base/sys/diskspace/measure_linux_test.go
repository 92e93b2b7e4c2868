package diskspace

import (
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestBlocksAreCountedInFragments(t *testing.T) {
	for name, status := range map[string]syscall.Statfs_t{
		"ext4":             {Bsize: 4096, Frsize: 4096},
		"virtiofs":         {Bsize: 1 << 20, Frsize: 4096},
		"no fragment size": {Bsize: 4096},
	} {
		status.Blocks, status.Bfree, status.Bavail = 16384, 512, 256
		free, total, known := sizesOf(&status)
		require.Equal(t, []any{uint64(1 << 20), uint64(64 << 20), true}, []any{free, total, known}, name)
	}
}
