package main

import (
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/cli"
)

func TestMisusedJoinTokensAreRefusedAndNotPrinted(t *testing.T) {
	t.Chdir(t.TempDir())
	token := strings.TrimSpace(execute(t, "", "nodes", "token", "--new").out)
	require.NoError(t, os.WriteFile("token", []byte(token), 0o600))
	require.NoError(t, os.WriteFile("cut", []byte(token[:60]), 0o600))
	const start = "start --dir data --listen 127.0.0.1:0 "
	for line, want := range map[string]string{
		"nodes token":                              "exactly one of",
		"nodes token --new --for 1h":               "exactly one of",
		"nodes token --list " + token:              "exactly one of",
		start + "--token-file missing":             "--token-file: open missing",
		start + "--token-file cut":                 "not a join token",
		start + "--token-file " + token:            "the name of a file",
		start + "--token " + token:                 "pass --token-file",
		start + "--token-file token --for-restore": "restore on loopback",
	} {
		got := execute(t, "", strings.Fields(line)...)
		require.Equal(t, cli.ExitUsage, got.code, got.err)
		require.Contains(t, got.err, want)
		require.NotContains(t, got.err, token[20:40])
		require.NoDirExists(t, "data")
	}
}
