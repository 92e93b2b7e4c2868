//go:build e2e && linux

package server

import (
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/node/provision"
	"github.com/viewline/viewline/internal/testing/loopdisk"
)

const keysToSpill = 6

// On a real file system, each write of a start can also be the one that fails.
func TestAnEmbeddedStoreOpensOrFailsWithAnyFreeSpace(t *testing.T) {
	for _, keys := range []int{0, 1, keysToSpill} {
		for free := 0; free < 12<<20; free += max(4<<10, free/3) {
			t.Run(fmt.Sprintf("keys=%d/free=%d", keys, free), func(t *testing.T) {
				onBothBackends(t, provision.StoreLayout{}, func(f *fleet) { f.openWithFreeSpace(keys, free) })
			})
		}
	}
}

func (f *fleet) openWithFreeSpace(keys, free int) {
	if err := syscall.Mount("viewline", f.root, "tmpfs", 0, "size=32m"); err != nil {
		f.Skipf("a small tmpfs cannot be mounted: %v; it needs root", err)
	}
	defer loopdisk.Unmount(f.T, f.root)
	program := f.program(1 << 20)
	for key := range keys {
		program.run(f.T, func(store *Store, c *clerk.Clerk) {
			require.NoError(f, c.Put(f.ctx, fmt.Sprint(key), make([]byte, 250_000)))
			if key == keysToSpill-1 {
				require.EqualValues(f, 1, shardCounter(store, "spilled"))
			}
		})
		time.Sleep(time.Minute) // only old versions spill
	}
	gap := filepath.Join(f.root, "gap")
	require.NoError(f, os.WriteFile(gap, make([]byte, free), 0o600))
	freeAll := fill(f.T, f.root)
	require.NoError(f, os.Remove(gap))
	f.Log(f.openEmbedded("", nil))
	freeAll()
	program.run(f.T, func(_ *Store, c *clerk.Clerk) {
		for key := range keys {
			_, err := c.Get(f.ctx, fmt.Sprint(key))
			require.NoError(f, err)
		}
		require.NoError(f, c.Put(f.ctx, "other", nil))
	})
}
