package main

import (
	"bytes"
	"errors"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/clustertest"
	"github.com/viewline/viewline/cmd/viewline/internal/cli"
	"github.com/viewline/viewline/internal/node/config"
	"github.com/viewline/viewline/internal/testing/memnet"
	"github.com/viewline/viewline/internal/testing/testutil"
)

// network is in memory for the tests that run in virtual time.
var network = memnet.NewHybrid()

// TestMain runs main instead of the tests if an e2e test has started this binary as a node or a command.
func TestMain(m *testing.M) {
	if len(os.Args) > 1 && !strings.HasPrefix(os.Args[1], "-") { // a test has started a command as a process
		main()
	}
	// The runtime creates its signal channels at the first Notify, which must not be in a synctest bubble.
	unused := make(chan os.Signal, 1)
	signal.Notify(unused, syscall.SIGPIPE)
	signal.Stop(unused)
	testutil.Main(m)
}

// result is the result of a command line.
type result struct {
	code     int
	out, err string
}

// execute runs a command line in this process, with input as its standard input.
func execute(t testing.TB, input string, arguments ...string) result {
	t.Helper()
	var out, errs bytes.Buffer
	code := run(t.Context(), arguments, cli.Streams{In: strings.NewReader(input), Out: &out, Err: &errs, Network: network})
	return result{code, out.String(), errs.String()}
}

// startCluster starts a cluster that execute can reach: in memory, if the test runs in virtual time.
func startCluster(t *testing.T, options cluster.Options) *cluster.Cluster {
	t.Helper()
	options.Network = network
	return clustertest.Start(t, options)
}

// usageCase is an invalid command line, with the expected error.
type usageCase struct{ line, want string }

func requireUsageErrors(t *testing.T, lines []usageCase) {
	t.Helper()
	for _, c := range lines {
		t.Run(c.line, func(t *testing.T) {
			got := execute(t, "", strings.Fields(c.line)...)
			require.Equal(t, cli.ExitUsage, got.code, got.err)
			require.Contains(t, got.err, c.want)
			require.Empty(t, got.out)
		})
	}
}

func TestUnavailable(t *testing.T) { synctest.Test(t, testUnavailable) }

func testUnavailable(t *testing.T) {
	for _, line := range []string{"get a", "status", "put a b", "load ."} {
		got := execute(t, "", append(strings.Fields(line), "--coordinators", "127.0.0.1:1", "--timeout", "100ms")...)
		require.Equal(t, cli.ExitUnavailable, got.code, got.err)
		require.Contains(t, got.err, "--coordinators", "the error says what to do next")
	}
}

// If every address refuses connections, a command fails after cli.RefusedTimeout, even with --timeout 0.
func TestRefusedConnectionsFailFast(t *testing.T) {
	for _, line := range []string{"get a", "status", "nodes"} {
		testutil.RunVirtual(t, line, func(t *testing.T) {
			got := execute(t, "", append(strings.Fields(line), "--coordinators", "127.0.0.1:1", "--timeout", "0")...)
			require.Equal(t, cli.ExitUnavailable, got.code, got.err)
			require.Contains(t, got.err, "viewline: no coordinator is reachable at 127.0.0.1:1: connection refused\n")
		})
	}
}

// TestRefusesPlaintext: neither nodes nor clients send anything in plaintext beyond loopback, unless that is
// allowed.
func TestRefusesPlaintext(t *testing.T) {
	for _, line := range []string{"get a", "status", "load .", "bench"} {
		got := execute(t, "", append(strings.Fields(line), "--coordinators", "127.0.0.1:1,10.0.0.1:7001")...)
		require.Equal(t, cli.ExitRefused, got.code, got.err)
		require.Contains(t, got.err, "--insecure")
	}
	got := execute(t, "", "member", "add", "--group", "1", "10.0.0.1:7001", "--coordinators", "127.0.0.1:1")
	require.Equal(t, cli.ExitRefused, got.code, got.err)
	require.Contains(t, got.err, "--insecure")
	require.Equal(t, cli.ExitUsage, execute(t, "", "member", "add", "--group", "1", "nowhere").code)
}

// TestCommandsOnACluster uses every command that needs a cluster.
func TestCommandsOnACluster(t *testing.T) { synctest.Test(t, testCommandsOnACluster) }

func testCommandsOnACluster(t *testing.T) {
	c := startCluster(t, cluster.Options{Coordinators: 1, Shards: 2, Replicas: 3})
	t.Setenv("VIEWLINE_COORDINATORS", strings.Join(c.Endpoints(), ","))
	testutil.Step(t, "keys", testKeys)
	testutil.Step(t, "get returns the value unchanged", testGetReturnsValueUnchanged)
	testutil.Step(t, "get at a timestamp", func(t *testing.T) { testGetAt(t, c) })
	testutil.Step(t, "get and scan by age", testGetByAge)
	testutil.Step(t, "writes as JSON", testWritesAsJSON)
	testutil.Step(t, "add and expire", testAddAndExpire)
	testutil.Step(t, "add with bounds", testAddWithBounds)
	testutil.Step(t, "where", func(t *testing.T) { testWhere(t, c) })
	testutil.Step(t, "scan", testScan)
	testutil.Step(t, "watch", func(t *testing.T) { testWatch(t, c) })
	testutil.Step(t, "txn", testTxn)
	testutil.Step(t, "tree", testTree)
	testutil.Step(t, "load into a tree", testLoadIntoTree)
	testutil.Step(t, "verify as JSON", testVerifyAsJSON)
	testutil.Step(t, "load refuses to replace", testLoadRefusesToReplace)
	testutil.Step(t, "wrong address", func(t *testing.T) { testWrongAddress(t, c) })
	testutil.Step(t, "status", func(t *testing.T) { testStatus(t, c) })
}

// freeAddress returns an available address for a node.
func freeAddress(t testing.TB) string {
	t.Helper()
	address, err := config.FreeAddressOn(network)
	require.NoError(t, err)
	return address
}

// eventually runs a command until it succeeds.
func eventually(t *testing.T, arguments ...string) (got result) {
	t.Helper()
	testutil.Eventually(t, "the command succeeds", func() bool {
		got = execute(t, "", arguments...)
		return got.code == cli.ExitOK
	})
	return got
}

// fullDisk is an output on which every write fails.
type fullDisk struct{}

var errFull = errors.New("no space left on device")

func (fullDisk) Write([]byte) (int, error) { return 0, errFull }
