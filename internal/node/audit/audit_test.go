package audit

import (
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/node/config"
	"github.com/viewline/viewline/internal/testing/tempdir"
)

// The file has only complete lines, also across a restart, and never uses more than twice its size limit.
func TestAuditFileIsRotated(t *testing.T) {
	path := filepath.Join(tempdir.New(t), "audit.jsonl")
	const most = 1000
	for n := range 60 {
		file, err := openFile(path, most, slog.New(slog.DiscardHandler))
		require.NoError(t, err)
		slog.New(slog.NewJSONHandler(file, nil)).Info("audit", "number", n)
		require.NoError(t, file.Close())
	}
	last := 60
	for _, name := range []string{path, path + ".1"} {
		text, err := os.ReadFile(name)
		require.NoError(t, err)
		require.LessOrEqual(t, len(text), most)
		lines := strings.Split(strings.TrimSpace(string(text)), "\n")
		for i := len(lines) - 1; i >= 0; i-- {
			last--
			var record struct{ Number int }
			require.NoError(t, json.Unmarshal([]byte(lines[i]), &record))
			require.Equal(t, last, record.Number, fmt.Sprint(name, i))
		}
	}
	_, err := openFile(filepath.Join(path, "no"), most, slog.New(slog.DiscardHandler))
	require.ErrorIs(t, err, config.ErrConfig)
}

func TestAuditFileSizeLimit(t *testing.T) {
	path := filepath.Join(tempdir.New(t), "audit.jsonl")
	require.NoError(t, os.WriteFile(path, nil, 0o600))
	require.NoError(t, os.Truncate(path, 64<<20-1)) // a sparse file
	audit, err := Open(path, nil, slog.New(slog.DiscardHandler))
	require.NoError(t, err)
	defer audit.Close()
	_, err = audit.Write([]byte("\n"))
	require.NoError(t, err)
	require.NoFileExists(t, path+".1")
	_, err = audit.Write([]byte("\n"))
	require.NoError(t, err)
	rotated, err := os.Stat(path + ".1")
	require.NoError(t, err)
	require.EqualValues(t, 64<<20, rotated.Size())
}

func TestAuditFileFollowsAnExternalRotation(t *testing.T) {
	if runtime.GOOS == "windows" {
		t.Skip("an open file cannot be moved")
	}
	move := func(path string) error { return os.Rename(path, path+".old") }
	for name, rotate := range map[string]func(path string) error{
		"deleted":   os.Remove,
		"moved":     move,
		"replaced":  func(path string) error { return errors.Join(move(path), os.WriteFile(path, nil, 0o600)) },
		"truncated": func(path string) error { return os.Truncate(path, 0) },
	} {
		t.Run(name, func(t *testing.T) {
			path := filepath.Join(tempdir.New(t), "audit.jsonl")
			audit, err := openFile(path, 10, slog.New(slog.DiscardHandler))
			require.NoError(t, err)
			defer audit.Close()
			_, err = audit.Write([]byte("first\n"))
			require.NoError(t, err)
			require.NoError(t, rotate(path))
			_, err = audit.Write([]byte("next\n"))
			require.NoError(t, err)
			text, err := os.ReadFile(path)
			require.NoError(t, err)
			require.Equal(t, "next\n", string(text))
			require.NoFileExists(t, path+".1", "the old records do not count towards the limit")
		})
	}
}
