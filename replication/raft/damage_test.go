package raft

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/boltfile"
	"github.com/viewline/viewline/internal/testutil"
)

// metaAt is the offset of the transaction id in a bbolt meta page. The checksum follows it.
const metaAt = 16 + 48

// TestCorruptDatabaseIsRejected checks that the error is ErrDamaged and has recovery instructions. bbolt alone would
// panic, or silently roll back the last write.
func TestCorruptDatabaseIsRejected(t *testing.T) {
	for _, durability := range []Durability{DurabilitySync, DurabilityMemory} {
		directory, storage := created(t, durability)
		replica, view := lone(t, storage, &recordingMachine{}, nil)
		for i := range 40 {
			mustPropose(t, replica, view, fmt.Sprintf("operation %d %s", i, bytes.Repeat([]byte("x"), 300)))
		}
		require.NoError(t, replica.Close())
		path := filepath.Join(directory, databaseName)
		good, err := os.ReadFile(path)
		require.NoError(t, err)
		contents, err := boltfile.Check(bytes.NewReader(good), int64(len(good)))
		require.NoError(t, err)
		page := uint64(os.Getpagesize())
		last := uint64(0)
		for number := range contents.Pages {
			last = max(last, number)
		}
		for name, damage := range map[string]func(data []byte) []byte{
			"a page that is another": func(data []byte) []byte { data[last*page] ^= 0x40; return data },
			"cut short":              func(data []byte) []byte { return data[:last*page] },
			"nothing in it":          func([]byte) []byte { return nil },
			"the description of the last write": func(data []byte) []byte {
				newest := contents.Transaction % 2 * page
				require.Equal(t, contents.Transaction, binary.NativeEndian.Uint64(data[newest+metaAt:]))
				data[newest+metaAt+8] ^= 1
				return data
			},
		} {
			testutil.RunVirtual(t, durability.String()+", "+name, func(t *testing.T) {
				require.NoError(t, os.WriteFile(path, damage(bytes.Clone(good)), 0o600))
				_, err := OpenStorage(directory, durability)
				require.ErrorIs(t, err, ErrDamaged)
				require.ErrorContains(t, err, "keep the directory")
			})
		}
		require.NoError(t, os.WriteFile(path, good, 0o600))
		require.NoError(t, reopened(t, directory, durability).Close())
	}
}
