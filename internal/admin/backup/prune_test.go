package backup

import (
	"context"
	"fmt"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/txn"
)

// history returns a store with a backup for each letter, made at 1 ms, 2 ms and so on: F is full, i incremental, and X and M are full
// ones with an altered and a missing file. S is a full one by a release that makes it suspect.
func history(t *testing.T, kinds string) memoryStore {
	store := newMemoryStore()
	store.files["notes"] = []byte("of somebody else")
	for i, kind := range kinds {
		at := txn.TimestampAt(uint64(i + 1))
		require.NoError(t, addBackup(t.Context(), store, at, kind == 'i', puts(nil, 0, "a")))
		switch name := fmt.Sprintf("backup-%d-000001.part", at); kind {
		case 'X':
			store.files[name][headerBytes]++
		case 'M':
			delete(store.files, name)
		}
	}
	admit := func(found *Manifest) (*Manifest, error) { return found, nil }
	setProgram := func(_ context.Context, m Manifest) ([]Backup, error) {
		backups := slices.Clone(m.Backups)
		for i, kind := range kinds {
			backups[i].Program = "1.4.0"
			if kind == 'S' {
				backups[i].Program = "1.3.0"
			}
		}
		return backups, nil
	}
	require.NoError(t, editManifest(t.Context(), store, edit{admit: admit, change: setProgram}))
	return store
}

func TestPrune(t *testing.T) {
	for _, c := range []struct {
		kinds   string
		full    int
		since   int64
		removed int
		damaged int
	}{
		{"F", 1, 0, 0, 0},
		{"FiFiFi", 1, 0, 4, 0},
		{"FiFiFi", 2, 0, 2, 0},
		{"FiFiFi", 3, 0, 0, 0},
		{"FiFiFi", 4, 0, 0, 0},
		{"FiFiFi", 0, 100, 4, 0}, // backups have stopped long ago
		{"FiFiFi", 0, 5, 4, 0},
		{"FiFiFi", 0, 4, 2, 0}, // in the middle of a chain
		{"FiFiFi", 2, 5, 2, 0},
		{"FiFiFi", 1, 2, 0, 0},
		{"FiFiXi", 1, 0, 2, 1},
		{"FiFiMi", 0, 100, 2, 1},
		{"FiXiFi", 0, 4, 0, 1},
		{"Xi", 1, 0, 0, 1},
		{"XiFi", 1, 0, 2, 0}, // removed without being read
		{"XiXi", 1, 0, 0, 2},
		{"SiSiSi", 1, 0, 4, 0},
		{"SiSiFi", 1, 0, 4, 0},
		{"FiFiSi", 1, 0, 2, 0}, // a job that still runs an old release
		{"FiFiSi", 0, 100, 2, 0},
		{"SFSS", 2, 0, 1, 0},
		{"FFSFS", 0, 3, 2, 0}, // the reliable one is inside the window
		{"FFXS", 1, 0, 1, 1},
		{"SXS", 1, 0, 0, 1},
	} {
		store, options := history(t, c.kinds), PruneOptions{KeepFull: c.full, DryRun: true}
		if c.since != 0 {
			options.KeepSince = time.UnixMilli(c.since)
		}
		before := names(t, store)
		for _, removedFiles := range []int{0, c.removed} {
			pruned, err := Prune(t.Context(), store, options)
			require.NoError(t, err)
			require.Len(t, pruned.Damage, c.damaged, c)
			require.Len(t, pruned.Removed, c.removed, c)
			require.Len(t, pruned.Kept, len(c.kinds)-c.removed, c)
			require.Len(t, names(t, store), len(before)-removedFiles, c)
			require.Subset(t, names(t, store), []string{"notes", pruned.Kept[len(pruned.Kept)-1].Files[0].Name})
			manifest, err := ReadManifest(t.Context(), store)
			require.NoError(t, err)
			require.Len(t, manifest.Backups, len(c.kinds)-removedFiles)
			options.DryRun = false
		}
	}
}

// fullDisk is a locked store that has no space for a manifest while a leftover file exists.
type fullDisk struct {
	memoryStore
	leftover string
}

func (fullDisk) Lock() (func() error, error) { return func() error { return nil }, nil }

func (d fullDisk) Replace(ctx context.Context, name string, old, data []byte) error {
	if _, err := d.Read(ctx, d.leftover, 0); err == nil {
		return syscall.ENOSPC
	}
	return d.memoryStore.Replace(ctx, name, old, data)
}

func TestLeftoversAreRemovedFromAFullDisk(t *testing.T) {
	store := fullDisk{history(t, "FF"), "backup-9-000001.part"}
	store.files[store.leftover] = []byte("of a killed backup")
	_, err := Prune(t.Context(), store, PruneOptions{KeepFull: 1})
	require.NoError(t, err)
}
