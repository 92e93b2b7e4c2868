package main

import (
	"io"
	"net/http"
	"regexp"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cmd/viewline/internal/cli"
	"github.com/viewline/viewline/internal/testing/tempdir"
	"github.com/viewline/viewline/internal/testing/testutil"
)

// backupMetrics returns the metrics viewline_node_backup_NAME_seconds of an admin port, by NAME.
func backupMetrics(t *testing.T, admin string) map[string]int64 {
	web := http.Client{Transport: &http.Transport{DialContext: network.DialContext, DisableKeepAlives: true}}
	response, err := web.Get("http://" + admin + "/metrics")
	require.NoError(t, err)
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	require.NoError(t, err)
	metrics, sample := map[string]int64{}, regexp.MustCompile(`(?m)^viewline_node_backup_(\w+)_seconds (.+)$`)
	for _, found := range sample.FindAllStringSubmatch(string(text), -1) {
		value, err := strconv.ParseFloat(found[2], 64)
		require.NoError(t, err)
		metrics[found[1]] = int64(value)
	}
	return metrics
}

func TestNodesExportTheLastBackup(t *testing.T) {
	for _, backend := range []string{"vr", "raft"} {
		testutil.RunVirtual(t, backend, func(t *testing.T) {
			const address, admin = "127.0.0.1:9001", "127.0.0.1:9101"
			t.Setenv("VIEWLINE_COORDINATORS", address)
			directory := tempdir.New(t)
			start := func(maxAge string) (stop func()) {
				t.Setenv("VIEWLINE_BACKUP_MAX_AGE", maxAge)
				stop = startInProcess(t, directory, address, "--admin", admin, "--backend", backend)
				eventually(t, "put", "a", "1")
				return stop
			}
			want := map[string]int64{
				"max_age": 7200, "expected_since_timestamp": time.Now().Unix(), "last_success_timestamp": 0,
			}
			start("2h")()
			stop := start("2h")
			require.NotEqual(t, cli.ExitOK, execute(t, "", "backup", directory+"/STANDALONE").code)
			require.Equal(t, want, backupMetrics(t, admin))

			require.Empty(t, eventually(t, "backup", tempdir.New(t)).err)
			want["max_age"], want["last_success_timestamp"] = 0, time.Now().Unix()
			stop()
			start("")
			require.Equal(t, want, backupMetrics(t, admin))
		})
	}
}

func TestAHungNodeDoesNotHoldUpABackup(t *testing.T) {
	testutil.RunVirtual(t, "vr", func(t *testing.T) {
		c := startCluster(t, cluster.Options{Coordinators: 3, Shards: 1, Replicas: 1, Admin: true})
		t.Setenv("VIEWLINE_COORDINATORS", c.Endpoints()[0])
		require.NoError(t, c.Kill(0, 3))
		silent, err := network.Listen(c.Endpoints()[2])
		require.NoError(t, err)
		defer silent.Close()
		eventually(t, "put", "a", "1")

		began := time.Now()
		require.Empty(t, eventually(t, "backup", tempdir.New(t)).err)
		require.Less(t, time.Since(began), 7*time.Second)
		require.Positive(t, backupMetrics(t, c.AdminAddrs()[cluster.NodeName(0, 1)])["last_success_timestamp"])
	})
}

func TestInvalidBackupMaxAge(t *testing.T) {
	for _, age := range []string{"-1h", "26", "1d", "1ms"} {
		got := execute(t, "", "node", "--backup-max-age="+age)
		require.Equal(t, cli.ExitUsage, got.code)
		require.Contains(t, got.err, "at least 1s, such as 26h")
	}
}
