//go:build unix

package backup

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/testing/tempdir"
)

// In each case, link/backups first means a/backups, and then what was b/backups.
func TestADirectoryStaysTheOneThatWasOpened(t *testing.T) {
	for name, redirect := range map[string]func(*testing.T){
		"chdir":   func(t *testing.T) { t.Chdir("b") },
		"symlink": func(t *testing.T) { require.NoError(t, errors.Join(os.Remove("link"), os.Symlink("b", "link"))) },
		"rename":  func(t *testing.T) { require.NoError(t, errors.Join(os.Rename("a", "c"), os.Rename("b", "a"))) },
	} {
		t.Run(name, func(t *testing.T) {
			ctx := t.Context()
			t.Chdir(tempdir.New(t))
			require.NoError(t, errors.Join(os.Mkdir("a", 0o700), os.Symlink("a", "link")))
			store := NewDirectory("link/backups")
			for _, each := range []Store{store, NewDirectory("b/backups")} {
				require.NoError(t, addBackup(ctx, each, 1, false, puts(nil, 0, "a")))
			}
			require.NoError(t, os.Symlink(".", "b/link"))
			require.NoError(t, addBackup(ctx, store, 2, false, puts(nil, 0, "a")))

			_, err := Prune(ctx, store, PruneOptions{Progress: func(File) { redirect(t) }})
			require.NoError(t, err)
			other := NewDirectory("link/backups")
			unlock, err := other.Lock()
			require.NoError(t, err)
			defer unlock()
			require.NoError(t, addBackup(ctx, store, 3, false, puts(nil, 0, "a")))
			want := []string{"backup-2-000001.part", "backup-3-000001.part", ManifestFile}
			require.ElementsMatch(t, want, names(t, store))
			require.ElementsMatch(t, []string{"backup-1-000001.part", ManifestFile}, names(t, other))
		})
	}
}

func TestANewDirectoryIsCreatedWhereItWasNamed(t *testing.T) {
	parent := tempdir.New(t)
	require.NoError(t, errors.Join(os.MkdirAll(parent+"/a/b", 0o700), os.Symlink("a/b", parent+"/link")))
	t.Chdir(parent + "/link")
	store := NewDirectory("../new/backups")
	t.Chdir(parent + "/a")
	require.NoError(t, addBackup(t.Context(), store, 1, false))
	require.FileExists(t, parent+"/a/new/backups/"+ManifestFile)
}

func TestFilesMayBeLinksToAnotherVolume(t *testing.T) {
	parent := tempdir.New(t)
	store := NewDirectory(parent + "/backups")
	require.NoError(t, addBackup(t.Context(), store, 1, false, puts(nil, 0, "a"), puts(nil, 0, "b")))
	for name, directory := range map[string]string{"backup-1-000001.part": parent, "backup-1-000002.part": ".."} {
		path := filepath.Join(store.String(), name)
		require.NoError(t, errors.Join(os.Rename(path, parent+"/"+name), os.Symlink(directory+"/"+name, path)))
	}
	manifest, err := ReadManifest(t.Context(), store)
	require.NoError(t, err)
	require.NoError(t, verifyLast(t.Context(), store, manifest.Backups))
}
