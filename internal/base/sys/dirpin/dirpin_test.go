package dirpin_test

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/base/sys/dirpin"
	"github.com/viewline/viewline/internal/testing/pathtest"
)

func pinned(t *testing.T, name string) *dirpin.Dir {
	d, err := dirpin.Open(name)
	require.NoError(t, err)
	t.Cleanup(d.Close)
	return d
}

func TestPathFollowsTheDirectory(t *testing.T) {
	for _, change := range pathtest.Changes() {
		t.Run(string(change), func(t *testing.T) {
			path := pathtest.New(t)
			d := pinned(t, path.Name)
			require.Equal(t, path.Name, d.Current())
			moved := path.Divert(change)
			require.NoError(t, os.WriteFile(filepath.Join(d.Path(), "inside"), nil, 0o600))
			require.FileExists(t, filepath.Join(moved, "inside"))
			require.NoError(t, os.WriteFile(dirpin.Join(filepath.Join(d.Path(), "a"), "../../beside"), nil, 0o600))
			require.FileExists(t, filepath.Join(moved, "..", "beside"))
			require.False(t, d.IsLost())
			d.Close()
			require.FileExists(t, filepath.Join(d.Current(), "inside"))
		})
	}
}

func TestHandleLastsUntilItsLastUser(t *testing.T) {
	d := pinned(t, t.TempDir())
	borrowed := pinned(t, d.Lend())
	require.Equal(t, d.Name(), borrowed.Name())
	borrowed.Close()
	require.True(t, d.Retain())
	d.Close()
	d.Close()
	require.False(t, d.Retain())
	require.True(t, d.IsAt(borrowed.Path()))
	d.Release()
	require.False(t, d.IsAt(d.Name()), "the handle is closed")
}

func TestMessagesShowTheName(t *testing.T) {
	d := pinned(t, pathtest.New(t).Name)
	require.Equal(t, "link/data, not "+d.Path()+"0", d.Display(d.Path()+", not "+d.Path()+"0"))
	require.Same(t, io.EOF, d.Explain(io.EOF))

	_, cause := os.Open(filepath.Join(d.Path(), "file"))
	err := d.Explain(fmt.Errorf("load: %w", cause))
	require.ErrorContains(t, err, "load: open link/data/file: ")
	require.ErrorIs(t, err, fs.ErrNotExist)
	typed, _ := errors.AsType[*fs.PathError](err)
	require.Equal(t, "link/data/file", typed.Path)
	require.ErrorContains(t, cause, d.Path(), "the original is unchanged")

	var log strings.Builder
	logger := dirpin.Logger(slog.New(slog.NewTextHandler(&log, nil)), func() *dirpin.Dir { return d })
	logger.With("n", 1).Info(d.Path(), "in", d.Path(), "error", cause)
	require.Contains(t, log.String(), `msg=link/data n=1 in=link/data error="open link/data/file`)
}

func TestAbsResolvesOnlyTheWorkingDirectory(t *testing.T) {
	root, err := filepath.EvalSymlinks(t.TempDir())
	require.NoError(t, err)
	link := filepath.Join(t.TempDir(), "working")
	require.NoError(t, os.Symlink(root, link))
	t.Chdir(link)
	require.NoError(t, os.Symlink(".", "kept"))
	require.Equal(t, filepath.Join(root, "kept"), dirpin.Abs("kept"))
	require.Empty(t, dirpin.Abs(""))
}
