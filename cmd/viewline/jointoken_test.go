package main

import (
	"os"
	"runtime"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/cmd/viewline/internal/cli"
)

func TestMisusedJoinTokensAreRefusedAndNotPrinted(t *testing.T) {
	t.Chdir(t.TempDir())
	token := strings.TrimSpace(execute(t, "", "nodes", "token", "--new").out)
	require.NoError(t, os.WriteFile("token", []byte(token), 0o600))
	require.NoError(t, os.WriteFile("cut", []byte(token[:60]), 0o600))
	const start = "start --dir data --listen 127.0.0.1:0 "
	for line, want := range map[string]string{
		"nodes token":                              "exactly one of",
		"nodes token --new --ttl 1h":               "exactly one of",
		"nodes token --new --for 1h":               "exactly one of",
		"nodes token --list " + token:              "exactly one of",
		start + "--token-file missing":             "--token-file: open missing",
		start + "--token-file cut":                 "not a join token",
		start + "--token-file " + token:            "the name of a file",
		start + "--token " + token:                 "pass --token-file",
		start + token:                              "wrong number of arguments",
		start + "--join " + token:                  "vljoin_REDACTED",
		"nodes token --for " + token:               "vljoin_REDACTED",
		start + "--token-file token --for-restore": "restore on loopback",
	} {
		got := execute(t, "", strings.Fields(line)...)
		require.Equal(t, cli.ExitUsage, got.code, got.err)
		require.Contains(t, got.err, want)
		require.NotContains(t, got.err, token[20:40])
		require.NoDirExists(t, "data")
	}
}

func TestATokenFileThatAllUsersCanReadGetsAWarning(t *testing.T) {
	if runtime.GOOS == "windows" {
		t.Skip("files have no mode")
	}
	t.Chdir(t.TempDir())
	require.NoError(t, os.WriteFile("token", []byte(execute(t, "", "nodes", "token", "--new").out), 0o600))
	for mode, warns := range map[os.FileMode]bool{0o640: false, 0o644: true} {
		require.NoError(t, os.Chmod("token", mode))
		got := execute(t, "", "start", "--token-file", "token", "--for-restore") // which ends it before it listens
		require.Equal(t, warns, strings.Contains(got.err, "chmod o-r token"), got.err)
	}
}
