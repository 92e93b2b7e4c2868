package filestore

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/base/omit"
	"github.com/viewline/viewline/internal/parts/checkpoint/filelink"
	"github.com/viewline/viewline/replication"
)

// table is a file of a state machine. A checkpoint of it restores like a state with that content.
type table struct{ content, path string }

func newTable(t *testing.T, content string) table {
	t.Helper()
	path := filepath.Join(t.TempDir(), "table")
	require.NoError(t, os.WriteFile(path, []byte(content), 0o600))
	return table{content, path}
}

func (f table) link(store *Store) (*Checkpoint, error) {
	w, id := store.NewWriter(), idOf(f.content)
	if err := w.Link(id, f.path); err != nil {
		return nil, errors.Join(err, w.Abort())
	}
	w.Head().Write(id[:])
	return w.Finish()
}

func (f table) mustLink(t *testing.T, store *Store) *Checkpoint {
	t.Helper()
	c, err := f.link(store)
	require.NoError(t, err)
	return c
}

func (f table) damage(t *testing.T) {
	t.Helper()
	require.NoError(t, os.WriteFile(f.path, []byte(strings.ToUpper(f.content)), 0o600))
}

func (f table) RestoreFiles(head io.Reader, files replication.FileReader) error {
	io.Copy(io.Discard, head)
	return filelink.Extract(files, idOf(f.content), f.path)
}

func TestLinkedFilesAreSharedOrCopied(t *testing.T) {
	for name, fs := range map[string]FS{"memory": NewMemory(), "disk": Dir(t.TempDir())} {
		t.Run(name, func(t *testing.T) {
			original := newTable(t, "rows")
			c := original.mustLink(t, New(fs))
			extracted := table{"rows", original.path + "2"}
			require.NoError(t, c.Restore(extracted, nil))
			content, _ := os.ReadFile(extracted.path)
			require.Equal(t, "rows", string(content))
			a, _ := os.Stat(original.path)
			b, _ := os.Stat(extracted.path)
			require.Equal(t, name == "disk", os.SameFile(a, b))

			received, _, err := receive(New(NewMemory()), streamOf(t, c), 7)
			require.NoError(t, err)
			require.Equal(t, []File{{ID: idOf("rows"), Size: 4, Linked: true}}, received.Manifest().Files)
			require.Equal(t, "VLFILES2", string(received.Manifest().Encode()[:8]))
		})
	}
}

func TestLoadChecksOnlyTheSizeOfALinkedFile(t *testing.T) {
	fs, file := Dir(t.TempDir()), newTable(t, "rows")
	manifest := file.mustLink(t, New(fs)).Manifest()
	file.damage(t)
	_, err := New(fs).Load(manifest)
	require.NoError(t, err)
	require.NoError(t, os.Truncate(file.path, 3))
	_, err = New(fs).Load(manifest)
	require.ErrorIs(t, err, ErrDamaged)
}

func relinkedDamage(t *testing.T, omitted omit.Set) error {
	store, file := newStore(Dir(t.TempDir()), omitted), newTable(t, "rows")
	linked := file.mustLink(t, store)
	file.damage(t)
	require.ErrorIs(t, store.verify(linked.Manifest().Files[0]), ErrDamaged) // as a transfer would
	if _, err := file.link(store); !errors.Is(err, filelink.ErrDamaged) {
		return errors.New("a damaged file was linked again")
	}
	return nil
}

func requestedVerification(t *testing.T, omitted omit.Set) error {
	fs, file := Dir(t.TempDir()), newTable(t, "rows")
	manifest := file.mustLink(t, New(fs)).Manifest()
	file.damage(t)
	require.NoError(t, filelink.RequestVerification(string(fs)))
	var store *Store
	for range 2 { // the request outlasts a crash during the repair
		store = newStore(fs, omitted)
		if _, err := store.Load(manifest); !errors.Is(err, ErrDamaged) {
			return errors.New("the damage was not found")
		}
	}
	require.NoError(t, store.Sweep())
	require.Empty(t, list(t, fs))
	return nil
}

func TestDamageOfALinkedFileIsReported(t *testing.T) {
	require.NoError(t, relinkedDamage(t, ""))
	require.NoError(t, requestedVerification(t, ""))
}

func TestLinkSurvivesAFaultAtEveryOperation(t *testing.T) {
	for _, crash := range []bool{false, true} {
		for at, reached := 1, true; reached; at++ {
			fs, count := Dir(t.TempDir()), -1<<20
			store := New(Faulty{FS: fs, Before: func(string, string) error {
				if count++; count == at || crash && count > at {
					return errInjected
				}
				return nil
			}})
			newest, want := newTable(t, "old").mustLink(t, store), "old"
			count = 0
			if next, err := newTable(t, "new").link(store); err == nil {
				newest.Release()
				newest, want = next, "new"
			}
			reached = count >= at

			store = New(fs)
			loaded, err := store.Load(newest.Manifest())
			require.NoError(t, err)
			require.NoError(t, store.Sweep())
			require.NoError(t, contains(loaded, state{want}))
			require.Len(t, list(t, fs), 2)
		}
	}
}
