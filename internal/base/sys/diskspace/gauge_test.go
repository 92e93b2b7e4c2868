package diskspace

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// The numbers are those of docs/operate/FAILURES.md, as literals: 32 MiB, or a sixteenth of a small disk.
func TestDocumentedReserveOfADisk(t *testing.T) {
	for total, want := range map[uint64]uint64{512<<20 - 16: 32<<20 - 1, 512 << 20: 32 << 20, 512<<20 + 16: 32 << 20} {
		require.Equal(t, want, Reserved(total), "a disk of %d bytes", total)
	}
}
