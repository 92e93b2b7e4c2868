//go:build e2e

package main

import (
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/clustertest"
	"github.com/viewline/viewline/cmd/viewline/internal/cli"
)

func TestBenchFromSeveralClients(t *testing.T) {
	c := clustertest.Start(t, cluster.Options{Coordinators: 1, Shards: 2, Replicas: 1})
	expect := func(code int, text, command string, paths ...string) {
		arguments := strings.Fields("bench " + command + " --coordinators " + c.Endpoints()[0])
		got := execute(t, "", append(arguments, paths...)...)
		assert.Equal(t, code, got.code, "%s: %s", command, got.err)
		assert.Contains(t, got.out+got.err, text, command)
	}
	directory := t.TempDir()
	a, b, page := filepath.Join(directory, "a"), filepath.Join(directory, "b"), filepath.Join(directory, "page")
	const client = "client bank --kind smallbank --keys 20 --clients 2 --callers 2 --duration 1s"
	expect(cli.ExitUsage, "invalid name", "load a/b")
	expect(cli.ExitUsage, "--warehouses cannot be used with --kind txn", "load bank --warehouses 2")
	expect(cli.ExitUsage, "1 to 10000 warehouses", "load bank --kind tpcc --warehouses 0")
	expect(cli.ExitUsage, "is not loaded", client, a)
	expect(cli.ExitOK, "loaded", "load bank --kind smallbank --keys 20")
	var clients sync.WaitGroup
	for _, path := range []string{a, b} {
		clients.Go(func() { expect(cli.ExitOK, "wrote", client, path) })
	}
	clients.Wait()
	expect(cli.ExitUsage, "exists", client, a)
	expect(cli.ExitUsage, "would overwrite", "merge", a, b, "--report", a)
	expect(cli.ExitUsage, "shard split", "load other --placement range")
	expect(cli.ExitOK, "SERIALIZABLE", "merge", a, b, "--report", page)
	expect(cli.ExitVerification, "of 2 is missing", "merge", a)
	expect(cli.ExitOK, "deleted", "unload bank")
	html, err := os.ReadFile(page)
	require.NoError(t, err)
	require.Contains(t, string(html), "SERIALIZABLE")
	require.NotContains(t, string(html), "0001-01-01", "the time of the run is unknown")
}
