package main

import (
	"bytes"
	"context"
	"encoding/json"
	"path/filepath"
	"regexp"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/internal/backup"
	"github.com/viewline/viewline/internal/server"
)

// TestRestoreIntoAStandaloneStore takes a backup from one store of cluster.Open to another.
func TestRestoreIntoAStandaloneStore(t *testing.T) { synctest.Test(t, testRestoreIntoAStandaloneStore) }

func testRestoreIntoAStandaloneStore(t *testing.T) {
	ctx, place, directory := t.Context(), t.TempDir(), filepath.Join(t.TempDir(), "restored")
	want := func(code int, text string, arguments ...string) string {
		t.Helper()
		got := execute(t, "", arguments...)
		require.Equal(t, code, got.code, got.err)
		require.Regexp(t, text, got.out+got.err)
		return got.out + got.err
	}
	time.Sleep(466 * time.Millisecond) // the backup must not be of a whole second
	old, err := cluster.Open(ctx, t.TempDir(), cluster.OpenOptions{Network: network})
	require.NoError(t, err)
	t.Setenv("VIEWLINE_COORDINATORS", old.Addr())
	want(ExitOK, "", "put", "a", "1")
	var saved backup.Backup
	require.NoError(t, json.Unmarshal([]byte(want(ExitOK, "", "backup", place, "-o", "json")), &saved))
	require.NotZero(t, saved.Time.Nanosecond())
	want(ExitRefused, "viewline start --for-restore", "restore", place)
	require.NoError(t, old.Close())

	require.NoError(t, startForRestore(t, directory, "127.0.0.1:9001")())
	_, err = cluster.Open(ctx, directory, cluster.OpenOptions{Network: network})
	require.ErrorContains(t, err, "has not finished")

	stop := startForRestore(t, directory, "127.0.0.1:9002")
	want(ExitUnavailable, "being restored", "get", "a", "--timeout", "1s")
	refusal := want(ExitNotFound, "the first one is of", "restore", place, "--at", "1999-01-01T00:00:00Z")
	want(ExitOK, "1 objects; the cluster serves", "restore", place, "--at", regexp.MustCompile(`is of (\S+)`).FindStringSubmatch(refusal)[1])
	before := strconv.FormatUint(uint64(saved.Timestamp), 10)
	for _, arguments := range [][]string{{"get", "a", "--at", before}, {"get", "a", "--age", "30s"}, {"watch", "a", "--from", before}} {
		want(ExitRefused, "history also begins anew at a restore", arguments...)
	}
	require.NoError(t, stop())

	_, err = server.OpenStandalone(ctx, forRestore(directory, "127.0.0.1:9002"))
	code, hint := Classify(new(App).addStartHint(&startFlags{}, err), "viewline")
	require.Equal(t, ExitRefused, code, err)
	require.Contains(t, hint, "without --for-restore")

	restored, err := cluster.Open(ctx, directory, cluster.OpenOptions{Network: network})
	require.NoError(t, err)
	t.Setenv("VIEWLINE_COORDINATORS", restored.Addr())
	want(ExitOK, "^1\n$", "get", "a")
	want(ExitOK, "", "put", "b", "2")
	require.NoError(t, restored.Close())
}

func forRestore(directory, address string) server.StandaloneOptions {
	return server.StandaloneOptions{Directory: directory, Listen: address, ForRestore: true, Node: server.NodeOptions{Network: network}}
}

// startForRestore does what start --for-restore does, without its changes to the process, and directs commands to that store.
func startForRestore(t *testing.T, directory, address string) (stop func() error) {
	t.Helper()
	store, err := server.OpenStandalone(t.Context(), forRestore(directory, address))
	require.NoError(t, err)
	running, cancel := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() { ended <- store.Run(running, time.Second) }()
	var out bytes.Buffer
	require.NoError(t, (&App{Streams: Streams{Out: &out}}).writeStarted(directory, store))
	require.Contains(t, out.String(), "viewline restore PLACE\n")
	t.Setenv("VIEWLINE_COORDINATORS", address)
	return func() error {
		cancel()
		return <-ended
	}
}
