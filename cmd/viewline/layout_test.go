package main

import (
	"context"
	"encoding/json"
	"io"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/cmd/viewline/internal/cli"
	"github.com/viewline/viewline/internal/testing/tempdir"
	"github.com/viewline/viewline/internal/testing/testutil"
)

// ignoredByStart runs viewline start for a while, and returns the flags of which it warns.
func ignoredByStart(t *testing.T, directory, flags string) (ignored []string) {
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
	defer cancel()
	var log strings.Builder
	code := <-runStart(ctx, t, io.Discard, &log, append(strings.Fields(flags), "--dir", directory)...)
	require.Equal(t, cli.ExitOK, code, log.String())
	for _, match := range regexp.MustCompile(`warning: --(\w+).* is ignored`).FindAllStringSubmatch(log.String(), -1) {
		ignored = append(ignored, match[1])
	}
	return ignored
}

func TestRestoreAndStartReportAnotherLayout(t *testing.T) {
	for flags, ignored := range map[string][]string{
		"--backend raft --shards 2 --placement hashtag":                         {"backend", "shards", "placement"},
		"--backend vr --shards 1 --placement range --key-format text --split m": {"placement", "split"},
	} {
		testutil.RunVirtual(t, strings.Fields(flags)[1], func(t *testing.T) {
			t.Setenv("VIEWLINE_COORDINATORS", "127.0.0.1:9001")
			stop := startInProcess(t, tempdir.New(t), "127.0.0.1:9001", strings.Fields(flags)...)
			eventually(t, "put", "k", "v")
			location := tempdir.New(t)
			succeed(t, "", "backup", location)
			require.NotContains(t, succeed(t, "", "backup", location, "--incremental", "-o", "json"), "layout")
			stop()

			plain := tempdir.New(t)
			got := execute(t, "", "restore", location, "--into", plain, "--backend=vr", "--shards=1", "--placement=hash")
			require.Contains(t, got.out, "the store has backend vr, 1 shard and hash placement\n")
			require.Contains(t, got.err, "with: "+flags+"\n")
			require.Equal(t, ignored, ignoredByStart(t, plain, flags))

			same := tempdir.New(t)
			got = execute(t, "", "restore", location, "--into", same, "-o", "json", "--backend=", "--shards=0")
			require.Empty(t, got.err)
			var result map[string]any
			require.NoError(t, json.Unmarshal([]byte(got.out), &result))
			require.NotNil(t, result["layout"])
			require.Equal(t, result["original_layout"], result["layout"])
			require.Empty(t, ignoredByStart(t, same, flags))
			require.Equal(t, []string{"log"}, ignoredByStart(t, same, "--log bbolt"), "defaults are not compared")

			explicit := []string{"restore", location, "--into", tempdir.New(t)}
			require.Empty(t, execute(t, "", append(explicit, strings.Fields(flags)...)...).err)
		})
	}
}

func TestLayoutFollowsTheRunningCluster(t *testing.T) {
	testutil.SkipUnlessFullOrRace(t)
	testutil.RunVirtual(t, "ranges", func(t *testing.T) {
		t.Setenv("VIEWLINE_COORDINATORS", "127.0.0.1:9001")
		directory := tempdir.New(t)
		require.Empty(t, ignoredByStart(t, directory, "--placement range --split \xff --split m"))
		startInProcess(t, directory, "127.0.0.1:9001", "--join", "127.0.0.1:9001")
		eventually(t, "put", "k", "v")
		location := tempdir.New(t)
		succeed(t, "", "backup", location)
		succeed(t, "", "shard", "add")
		succeed(t, "", "backup", location, "--incremental")
		got := execute(t, "", "restore", location, "--into", tempdir.New(t))
		require.Contains(t, got.out, "1 shard and range placement in 3 ranges")
		got = execute(t, "", "restore", location, "--into", tempdir.New(t), "--placement", "hash")
		require.Contains(t, got.out, "2 shards and hash placement")
		require.Contains(t, got.err, `--shards 1 --placement range --key-format text --split m --split '"\xff"'`)
		require.Contains(t, got.err, "afterwards, add 1 shard")
		got = execute(t, "", "restore", location, "--into", tempdir.New(t), "--shards", "2")
		require.Equal(t, cli.ExitUsage, got.code)
		require.Contains(t, got.err, "the other flags default to the original's layout")

		joiner := "--listen 127.0.0.1:9002 --join 127.0.0.1:9001 --shards 2 --backend raft --durability memory"
		require.Equal(t, []string{"backend", "durability"}, ignoredByStart(t, tempdir.New(t), joiner))
	})
}
