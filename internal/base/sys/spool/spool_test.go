package spool

import (
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

func content(t *testing.T, s *Spool) string {
	data, err := io.ReadAll(s.Section(0, s.Size()))
	require.NoError(t, err)
	return string(data)
}

func TestSpoolSurvivesAFailedAppendAndIsReusable(t *testing.T) {
	directory := filepath.Join(t.TempDir(), "missing")
	s := New(directory, 4)
	defer s.Discard()
	require.NoError(t, s.Append([]byte("abcd")))
	require.ErrorIs(t, s.Append([]byte("lost")), fs.ErrNotExist)
	require.Equal(t, "abcd", content(t, s))

	require.NoError(t, os.Mkdir(directory, 0o700))
	require.NoError(t, s.Append([]byte("e")))
	require.NoError(t, s.Append([]byte("f")))
	require.Equal(t, "abcdef", content(t, s))
	require.Empty(t, s.memory)

	s.Discard()
	require.NoError(t, os.Remove(directory), "no file remains")
	require.NoError(t, s.Append([]byte("g")))
	require.Equal(t, "g", content(t, s))
}
