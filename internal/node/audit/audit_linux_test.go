package audit

import (
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/testing/tempdir"
)

// A limit on the size of files stands in for a full disk. It applies to the whole process, so the file is large.
func TestRecordThatDoesNotFitGoesToTheLog(t *testing.T) {
	const size = 8 << 20
	path := filepath.Join(tempdir.New(t), "audit.jsonl")
	require.NoError(t, os.WriteFile(path, nil, 0o600))
	require.NoError(t, os.Truncate(path, size))
	var warnings strings.Builder
	audit, err := Open(path, nil, slog.New(slog.NewTextHandler(&warnings, &slog.HandlerOptions{Level: slog.LevelWarn})))
	require.NoError(t, err)
	defer audit.Close()

	var original syscall.Rlimit
	require.NoError(t, syscall.Getrlimit(syscall.RLIMIT_FSIZE, &original))
	require.NoError(t, syscall.Setrlimit(syscall.RLIMIT_FSIZE, &syscall.Rlimit{Cur: size + 3, Max: original.Max}))
	_, err = audit.Write([]byte("first change\n"))
	require.NoError(t, syscall.Setrlimit(syscall.RLIMIT_FSIZE, &original))
	require.ErrorIs(t, err, syscall.EFBIG)

	_, err = audit.Write([]byte("next change\n"))
	require.NoError(t, err)
	text, err := os.ReadFile(path)
	require.NoError(t, err)
	require.Equal(t, "next change\n", string(text[size:]))
	require.Contains(t, warnings.String(), "first change")
}
