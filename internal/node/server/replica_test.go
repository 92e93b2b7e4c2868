package server

import (
	"context"
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/node/config"
	"github.com/viewline/viewline/internal/node/provision"
	"github.com/viewline/viewline/internal/testing/tempdir"
)

// TestLayoutTimeoutsReachEveryNode: the timeouts of a layout reach the replicas, and a file without them uses
// the defaults.
func TestLayoutTimeoutsReachEveryNode(t *testing.T) {
	layout, err := config.ReadLayout(writeLayout(t, goodLayout+"[Timeouts]\nheartbeat = \"200ms\"\nview_change = \"2s\"\nsnapshot = \"10m\"\n"))
	require.NoError(t, err)
	layout.SessionsMax = 9
	set, err := provision.Initialise(layout)
	require.NoError(t, err)
	for _, file := range set.Nodes {
		cfg, err := config.ReadNodeConfig(file)
		require.NoError(t, err)
		require.Equal(t, 9, cfg.SessionsMax)
		var tuning Tuning
		applyTimeouts(cfg.Timeouts, &tuning)
		require.Equal(t, Tuning{
			HeartbeatInterval: 200 * time.Millisecond, ViewChangeTimeoutMin: 2 * time.Second, ViewChangeTimeoutMax: 4 * time.Second,
			VersionHorizonLag: 10 * time.Minute,
		}, tuning)
	}
	var tuning Tuning
	applyTimeouts(config.Timeouts{}, &tuning)
	require.Zero(t, tuning)
}

// TestRestartWaitsForOldLeases: a replica that restarts with a shorter timeout first waits for the lease that it
// may have granted with the longer one. Otherwise it could help to elect another primary while the old one still
// answers reads under the lease.
func TestRestartWaitsForOldLeases(t *testing.T) {
	data := tempdir.New(t)
	synctest.Test(t, func(t *testing.T) {
		open := func(viewChange time.Duration) time.Duration {
			began := time.Now()
			require.NoError(t, awaitLeases(t.Context(), data, viewChange, slog.New(slog.DiscardHandler)))
			return time.Since(began)
		}
		require.Zero(t, open(0))
		require.NoFileExists(t, filepath.Join(data, timeoutsFile), "nothing was ever set")
		require.Zero(t, open(2*time.Second))
		require.Zero(t, open(2*time.Second))
		limited, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		err := awaitLeases(limited, data, time.Second, slog.New(slog.DiscardHandler))
		require.ErrorIs(t, err, context.DeadlineExceeded)
		require.Equal(t, 2*time.Second, open(time.Second), "an interrupted wait does not count")
		require.Equal(t, time.Second, open(0))
		require.Zero(t, open(0))
		require.NoError(t, os.WriteFile(filepath.Join(data, timeoutsFile), []byte("?"), 0o600))
		require.Equal(t, config.TimeoutMax, open(0))
	})
}

// init copies history into the shards' node files, and the replicas retain versions for that long. The value may have
// surrounding spaces.
func TestLayoutHistoryReachesShards(t *testing.T) {
	layout, err := config.ReadLayout(writeLayout(t, "history = \" 2h \" # two hours\n"+goodLayout))
	require.NoError(t, err)
	set, err := provision.Initialise(layout)
	require.NoError(t, err)
	for _, file := range set.Nodes {
		cfg, err := config.ReadNodeConfig(file)
		require.NoError(t, err)
		want := 2 * time.Hour
		if cfg.Group == config.CoordinatorGroup {
			want = 0
		}
		require.Equal(t, want, newLocalReplica(&RunningNode{options: NodeOptions{Logger: slog.New(slog.DiscardHandler)}}, cfg).options.Tuning.VersionHorizonLag)
	}
	for text, message := range map[string]string{
		`history = "14s"`: `history is 14s, need 15s to 24h0m0s, with the unit: "2h"`,
		`history = "25h"`: "history is 25h0m0s",
		`history = "day"`: `history is "day", need 15s`,
		`history = -1`:    `history is "-1ns", need 15s`,
		`history = 3600`:  "history is 3.6µs",
		"history = \"5m\"\ntimeouts = { snapshot = \"10m\" }": "remove snapshot",
	} {
		_, err := config.ReadLayout(writeLayout(t, text+"\n"+goodLayout))
		require.ErrorIs(t, err, config.ErrConfig, text)
		require.ErrorContains(t, err, message)
	}
}
