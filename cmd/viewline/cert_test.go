package main

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/internal/certs"
)

const someCluster = "00112233445566778899aabbccddeeff"

func TestCertCommands(t *testing.T) {
	t.Chdir(t.TempDir())
	ends := time.Now().UTC().AddDate(1, 0, 0).Format(time.DateOnly)
	for _, step := range []struct {
		line string
		code int
		says string
	}{
		{"cert authority --out ca", ExitUsage, "--cluster ID and --out DIRECTORY are needed"},
		{"cert authority --cluster 12 --out ca", ExitUsage, `cluster "12" is not 32 hexadecimal digits`},
		{"cert authority --cluster " + someCluster + " --out ca", ExitOK, "the authority of cluster " + someCluster + " is in ca\n"},
		{"cert authority --cluster " + someCluster + " --out ca", ExitRefused, "there is a certificate already: ca/ca.crt"},
		{"cert user ann", ExitUsage, "--authority DIRECTORY and --out DIRECTORY are needed"},
		{"cert user ann --authority nowhere --out ann", ExitUsage, "nowhere/ca.crt: there is no such file; an authority has ca.crt and ca.key"},
		{"cert user a/b --authority ca --out ann", ExitUsage, `not a valid user: "a/b"`},
		{"cert user ann --authority ca --out ann", ExitOK, "ann: user ann of cluster " + someCluster + ", until " + ends + "\n"},
		{"cert user ann --authority ca --out ann", ExitRefused, "to replace it by a new one: --renew"},
		{"cert user ann --authority ca --out ann --renew", ExitOK, "ann: user ann"},
		{"cert user bob --authority ca --out ann --renew", ExitUsage, "ann/tls.crt: it is that of user ann, and stays so"},
		{"cert node db:7001 --authority ca --out ann --renew", ExitUsage, "choose another directory for node db:7001"},
		{"cert node db:7001 10.0.0.1:7001 --authority ca --out db", ExitOK, "db: node db:7001, 10.0.0.1:7001 of cluster"},
		{"cert node db:7001 10.0.0.1:7001 db:7002 --authority ca --out db --renew", ExitOK, "db: node db:7001, 10.0.0.1:7001, db:7002 of cluster"},
		{"cert node db --authority ca --out other", ExitUsage, `"db" is not HOST:PORT`},
		{"cert show db", ExitOK, "db: node db:7001, 10.0.0.1:7001, db:7002 of cluster"},
		{"cert show db -o json", ExitOK, `"addresses": [`},
		{"cert show ca", ExitOK, "a caller with a token needs no more"},
		{"cert show nowhere", ExitUsage, "nowhere/ca.crt: there is no such file"},
		{"get a --identity nowhere", ExitUsage, "nowhere/ca.crt: there is no such file"},
		{"cert nosuch", ExitUsage, `unknown command "nosuch"`},
	} {
		got := execute(t, "", strings.Fields(step.line)...)
		require.Equal(t, step.code, got.code, "%s: %s", step.line, got.err)
		require.Contains(t, got.out+got.err, step.says, step.line)
	}
}

// TestInitWithTLS: what init prints for a cluster on several machines needs no --insecure, also when it is run again without --tls.
func TestInitWithTLS(t *testing.T) {
	const layout = "[[coordinator]]\nreplica = 1\naddress = \"10.0.0.1:7401\"\n[[shard]]\nid = 1\n[[shard.replica]]\nreplica = 1\naddress = \"10.0.0.1:7401\"\n"
	directory := t.TempDir()
	file := filepath.Join(directory, "cluster.toml")
	require.NoError(t, os.WriteFile(file, []byte(layout), 0o600))
	for i, arguments := range [][]string{{"init", "--tls", file}, {"init", "--tls", file}, {"init", file}} {
		got := execute(t, "", arguments...)
		require.Zero(t, got.code, got.err)
		require.NotContains(t, got.out, "--insecure")
		require.Contains(t, got.out, "export VIEWLINE_IDENTITY="+filepath.Join(directory, "viewline-data", "users", "admin"))
		require.Equal(t, i == 0, strings.Contains(got.out, "move that directory to a safe place off this machine"))
	}
}

// TestInitWithTLSLater: the certificates for a cluster in plaintext change nothing by themselves, and init says so each time. Nor does
// --for-restore.
func TestInitWithTLSLater(t *testing.T) {
	file := filepath.Join(t.TempDir(), "cluster.toml")
	require.NoError(t, os.WriteFile(file, []byte("[[coordinator]]\nreplica = 1\naddress = \"127.0.0.1:7401\"\n"+
		"[[shard]]\nid = 1\n[[shard.replica]]\nreplica = 1\naddress = \"127.0.0.1:7401\"\n"), 0o600))
	for i, arguments := range [][]string{{"init", file}, {"init", "--tls", file}, {"init", "--tls", file}} {
		got := execute(t, "", arguments...)
		require.Zero(t, got.code, got.err)
		require.Equal(t, i > 0, strings.Contains(got.out, "To switch the running cluster over, see docs/SECURITY.md"), got.out)
	}
	require.Contains(t, execute(t, "", "init", "--for-restore", file).out, "For a new one, write another directory into the file")
}

// TestACertificateThatEndsSoon: the command warns its user, and goes on.
func TestACertificateThatEndsSoon(t *testing.T) {
	directory := t.TempDir()
	authority, err := certs.NewAuthority(someCluster)
	require.NoError(t, err)
	require.NoError(t, authority.Issue(directory, certs.Names{Cluster: someCluster, User: "ann"}, false))
	for left, warned := range map[time.Duration]bool{400 * 24 * time.Hour: true, 300 * 24 * time.Hour: false} {
		var errs bytes.Buffer
		a := &App{Streams: Streams{Err: &errs}, Identity: directory}
		require.NoError(t, a.loadIdentity(left))
		require.Equal(t, warned, strings.Contains(errs.String(), "renew it with: viewline cert"), errs.String())
	}
}

// TestCommandsOnAClusterWithTLS: each command that talks to nodes uses the identity for all its connections.
func TestCommandsOnAClusterWithTLS(t *testing.T) { synctest.Test(t, testCommandsOnAClusterWithTLS) }

func testCommandsOnAClusterWithTLS(t *testing.T) {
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
		require.NotContains(t, got.out+got.err, "TLS only", line)
	}
	token := strings.TrimSpace(execute(t, "", "user", "token", "ann").out)
	for _, line := range []string{"put a 2", "user list"} {
		got := execute(t, "", append(strings.Fields(line), "--token", token)...)
		require.Equal(t, ExitRefused, got.code, "%s: the token counts, not the administrator's certificate", line)
		require.Contains(t, got.err, "ann", line)
	}
	t.Setenv("VIEWLINE_IDENTITY", "")
	for _, line := range []string{"get a", "status", "user list"} {
		got := execute(t, "", strings.Fields(line)...)
		require.Equal(t, ExitRefused, got.code, line)
		require.Contains(t, got.err, "this node speaks TLS only: the client needs an identity directory (viewline --identity", line)
		require.NotContains(t, got.err, "no coordinator answers", line)
	}
}
