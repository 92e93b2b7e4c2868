package main

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cmd/viewline/internal/cli"
	"github.com/viewline/viewline/internal/testing/testutil"
)

const someCluster = "00112233445566778899aabbccddeeff"

func TestCertCommands(t *testing.T) {
	t.Chdir(t.TempDir())
	expiry := time.Now().UTC().AddDate(1, 0, 0).Format(time.DateOnly)
	for _, step := range []struct {
		line string
		code int
		want string
	}{
		{"cert authority --out ca", cli.ExitUsage, "--cluster ID and --out DIRECTORY are required"},
		{"cert authority --cluster 12 --out ca", cli.ExitUsage, `cluster "12" is not 32 hexadecimal digits`},
		{"cert authority --cluster " + someCluster + " --out ca", cli.ExitOK, "the CA of cluster " + someCluster + " is in ca\n"},
		{"cert authority --cluster " + someCluster + " --out ca", cli.ExitRefused, "a certificate already exists: ca/ca.crt"},
		{"cert user ann", cli.ExitUsage, "--authority DIRECTORY and --out DIRECTORY are required"},
		{"cert user ann --authority nowhere --out ann", cli.ExitUsage, "nowhere/ca.crt: no such file; a CA directory contains ca.crt and ca.key"},
		{"cert user a/b --authority ca --out ann", cli.ExitUsage, `not a valid user: "a/b"`},
		{"cert user ann --authority ca --out ann", cli.ExitOK, "ann: user ann of cluster " + someCluster + ", valid until " + expiry + "\n"},
		{"cert user ann --authority ca --out ann", cli.ExitRefused, "to replace it, pass --renew"},
		{"cert user ann --authority ca --out ann --renew", cli.ExitOK, "ann: user ann"},
		{"cert user bob --authority ca --out ann --renew", cli.ExitUsage, "ann/tls.crt: the certificate belongs to user ann"},
		{"cert node db:7001 --authority ca --out ann --renew", cli.ExitUsage, "choose another directory for node db:7001"},
		{"cert node db:7001 10.0.0.1:7001 --authority ca --out db", cli.ExitOK, "db: node db:7001, 10.0.0.1:7001 of cluster"},
		{"cert node db:7001 10.0.0.1:7001 db:7002 --authority ca --out db --renew", cli.ExitOK, "db: node db:7001, 10.0.0.1:7001, db:7002 of cluster"},
		{"cert node db --authority ca --out other", cli.ExitUsage, `"db" is not HOST:PORT`},
		{"cert show db", cli.ExitOK, "db: node db:7001, 10.0.0.1:7001, db:7002 of cluster"},
		{"cert show db -o json", cli.ExitOK, `"addresses": [`},
		{"cert show ca", cli.ExitOK, "enough for a client with a token"},
		{"cert show nowhere", cli.ExitUsage, "nowhere/ca.crt: no such file"},
		{"get a --identity nowhere", cli.ExitUsage, "nowhere/ca.crt: no such file"},
		{"cert nosuch", cli.ExitUsage, `unknown command "nosuch"`},
	} {
		got := execute(t, "", strings.Fields(step.line)...)
		require.Equal(t, step.code, got.code, "%s: %s", step.line, got.err)
		require.Contains(t, got.out+got.err, step.want, step.line)
	}
}

func TestCommandsUseTheIdentityForAllConnections(t *testing.T) {
	testutil.SkipUnlessFullOrRace(t)
	synctest.Test(t, testCommandsUseTheIdentityForAllConnections)
}

func testCommandsUseTheIdentityForAllConnections(t *testing.T) {
	c := startCluster(t, cluster.Options{Coordinators: 1, Shards: 1, Replicas: 3, TLS: true})
	t.Setenv("VIEWLINE_COORDINATORS", strings.Join(c.Endpoints(), ","))
	t.Setenv("VIEWLINE_IDENTITY", c.Identity())
	for _, line := range []string{
		"put a 1", "get a", "scan a", "where a", "status", "txns", "hot", "member list", "member remove --group 1 3 --dry-run", "transfer 1 2", "upgrade",
		"user add ann read:", "user list",
		"bench --keys 50 --duration 200ms --callers 2 --coordinators " + strings.Join(c.Endpoints(), ","),
	} {
		got := execute(t, "", strings.Fields(line)...)
		require.Zero(t, got.code, "%s: %s", line, got.err)
		require.NotContains(t, got.out+got.err, "requires TLS", line)
	}
	token := strings.TrimSpace(execute(t, "", "user", "token", "ann").out)
	for _, line := range []string{"put a 2", "user list"} {
		got := execute(t, "", append(strings.Fields(line), "--token", token)...)
		require.Equal(t, cli.ExitRefused, got.code, "%s: the token applies, not the administrator's certificate", line)
		require.Contains(t, got.err, "ann", line)
	}
	location := t.TempDir()
	time.Sleep(10 * time.Second) // until all nodes know the token
	succeed(t, "", "backup", location, "--token", token)
	require.Contains(t, succeed(t, "", "backup", location, "--token", token, "--incremental", "-o", "json"),
		`"incremental": true`, "a grant to read suffices")
	t.Setenv("VIEWLINE_IDENTITY", "")
	for _, line := range []string{"get a", "status", "user list"} {
		got := execute(t, "", strings.Fields(line)...)
		require.Equal(t, cli.ExitRefused, got.code, line)
		require.Contains(t, got.err, "this node requires TLS: give the client an identity directory (viewline --identity", line)
		require.NotContains(t, got.err, "no coordinator is reachable", line)
	}
}
