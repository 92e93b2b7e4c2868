package filestore

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestARestoreComparesTheCRCOfAVerifiedFile(t *testing.T) {
	content := strings.Repeat("1234567", bufferBytes)
	want, id := state{content}, idOf(content)
	for name, obtain := range map[string]func(FS) (*Checkpoint, error){
		"written": func(fs FS) (*Checkpoint, error) { return want.mustWrite(t, New(fs)), nil },
		"loaded":  func(fs FS) (*Checkpoint, error) { return New(fs).Load(want.mustWrite(t, New(fs)).Manifest()) },
		"received": func(fs FS) (*Checkpoint, error) {
			c, _, err := receive(New(fs), streamOf(t, want.mustWrite(t, New(NewMemory()))), 1000)
			return c, err
		},
	} {
		t.Run(name, func(t *testing.T) {
			fs := NewMemory()
			c, err := obtain(fs)
			require.NoError(t, err)
			require.Nil(t, c.store.restoreDigest(id).sha)
			require.NoError(t, contains(c, want))

			require.NoError(t, put(fs, FileName(id), "0"+content[1:]))
			for range 2 { // a failed read must not replace the CRC
				require.ErrorIs(t, c.Restore(new(state), nil), ErrDamaged)
			}
			require.NoError(t, put(fs, FileName(id), content))
			require.NoError(t, contains(c, want))
		})
	}
}

func TestARestoreHashesALinkedFileThatWasNotVerified(t *testing.T) {
	fs, want, id := NewMemory(), state{"content"}, idOf("content")
	manifest := want.mustWrite(t, New(fs)).Manifest()
	manifest.Files[0].Linked = true
	c, err := New(fs).Load(manifest)
	require.NoError(t, err)

	require.NoError(t, put(fs, FileName(id), "CONTENT"))
	require.ErrorIs(t, c.Restore(new(state), nil), ErrDamaged)
	require.NoError(t, put(fs, FileName(id), "content"))
	require.NoError(t, contains(c, want))
}
