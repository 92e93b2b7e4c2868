package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/spf13/pflag"
	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/clustertest"
	"github.com/viewline/viewline/internal/memnet"
	"github.com/viewline/viewline/internal/operator"
	"github.com/viewline/viewline/internal/testutil"
)

// network is in memory for the tests that run in virtual time.
var network = memnet.NewHybrid()

// TestMain makes this test binary run as a node if it was started by a demo in a test.
func TestMain(m *testing.M) {
	if len(os.Args) > 1 && slices.Contains([]string{"start", "coordinator", "shardserver", "node", "bench", "demo"}, os.Args[1]) {
		main()
	}
	// The runtime creates its signal channels at the first Notify, which must not be in a synctest bubble.
	unused := make(chan os.Signal, 1)
	signal.Notify(unused, syscall.SIGPIPE)
	signal.Stop(unused)
	os.Exit(m.Run())
}

// result is the result of a command line.
type result struct {
	code     int
	out, err string
}

func execute(t *testing.T, input string, arguments ...string) result {
	t.Helper()
	var out, errs bytes.Buffer
	code := run(t.Context(), arguments, Streams{In: strings.NewReader(input), Out: &out, Err: &errs, Network: network})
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
			require.Equal(t, ExitUsage, got.code, got.err)
			require.Contains(t, got.err, c.want)
			require.Empty(t, got.out)
		})
	}
}

func TestUsageErrors(t *testing.T) {
	config := filepath.Join(t.TempDir(), "bad.toml")
	require.NoError(t, os.WriteFile(config, []byte("colour = 1\n"), 0o600))
	requireUsageErrors(t, []usageCase{
		{"member add --group 1 4 127.0.0.1:1", `the address of the node is "4", need HOST:PORT`},
		{"member replace --group 1 3 127.0.0.1:99999", `the address of the node is "127.0.0.1:99999", need HOST:PORT`},
		{"get", "wrong number of arguments, 0; usage: viewline get OID..."},
		{"where", "wrong number of arguments, 0; usage: viewline where OID"},
		{"where -x", "an oid that begins with - goes after --: viewline where -- -x"},
		{"put a", "wrong number of arguments, 1; usage: viewline put OID VALUE|-"},
		{"get a --timeout -1s", "need 0 or more"},
		{"load . --name a/b --coordinators 127.0.0.1:1 --timeout 10ms", "no slash"},
		{"load /dev/null", "not a directory"},
		{"putt a b", "did you mean put"},
		{"frobnicate", `unknown command "frobnicate"`},
		{"get a --colour red", "unknown flag"},
		{"get a -o xml", "need table or json"},
		{"get a b --latest -o JSON", "--latest reads one object"},
		{"get a b --latest", "--latest reads one object"},
		{"get a --coordinators nowhere", "missing port"},
		{"outcome 17", "malformed transaction id"},
		{"txn /does/not/exist", "no such file"},
		{"coordinator", "--config is missing"},
		{"shardserver --config " + config, "unknown key colour"},
		{"init /does/not/exist", "no such file"},
		{"load /does/not/exist", "no such file"},
		{"chaos --durability iron", "sync, async and memory"},
		{"chaos --partitions walls", "namespaces, proxy and off"},
		{"chaos --replicas 2", "need 3 or more"},
		{"sim vr --seeds -1", `invalid argument "-1" for "--seeds" flag: need a whole number, 0 or more`},
		{"sim vr --seed 99999999999999999999", "the number is out of range"},
		{"sim vr --reduce x", `"--reduce" flag: need a whole number` + "\n"},
		{"sim vr --trace=x", "need true or false"},
		{"bench --theta x", "need a number"},
		{"sim cluster --seeds 0", "--seeds is 0, need more than 0"},
		{"sim cluster --trace", "--trace needs --seed N"},
		{"get a --timeout 5", "a time has a unit, as in 5s or 2m"},
		{"put k -5", "a value that begins with - goes after --: viewline put -- k -5"},
		{"put k -5 --timeout 1s", "goes after --: viewline put -- OID VALUE|-"},
		{"put k --5", "a value that begins with - goes after --"},
		{"put k v --for 5", "a time has a unit, as in 5s or 2m"},
		{"add k", "wrong number of arguments, 1; usage: viewline add OID NUMBER"},
		{"add k one", `"one" is no whole number from -2^63 to 2^63-1`},
		{"add k 9223372036854775808", "is no whole number"},
		{"add k 1.5", "is no whole number"},
		{"add k -5", "a number that begins with - goes after --: viewline add -- k -5"},
		{"get -x", "an oid that begins with - goes after --: viewline get -- -x"},
		{"completion bash extra", "usage: viewline completion bash"},
		{"completion nosuch", `unknown command "nosuch"`},
		{"help nosuch", `unknown command "nosuch"`},
		{"help member lisst", "did you mean list"},
		{"member nosuch", `unknown command "nosuch"`},
		{"demo --dir /does/not/exist", "no such file"},
		{"demo extra", "wrong number of arguments, 1; usage: viewline demo"},
	})
	got := execute(t, "fetch a", "txn", "-")
	require.Equal(t, ExitUsage, got.code)
	require.Contains(t, got.err, "line 1")
}

func TestUsageErrorsOfBench(t *testing.T) {
	config := filepath.Join(t.TempDir(), "bad.jsonl")
	require.NoError(t, os.WriteFile(config, []byte("colour = 1\n"), 0o600))
	requireUsageErrors(t, []usageCase{
		{"bench --theta -1", "theta: -1, need 0 to 100"},
		{"bench replication --backends paxos", "there are vr"},
		{"bench replication --scenario sleep", "there are [throughput failover catchup]"},
		{"bench replication --durability async", "there are [sync memory]"},
		{"bench replication --replicas 2", "need 3 to 7"},
		{"bench replication --runs 0", "need more than 0"},
		{"bench replication --warmup 0", "need more than 0"},
		{"bench replication --report", "--report needs --results FILE"},
		{"bench replication --report --results /does/not/exist", "no such file"},
		{"bench replication --results " + config, "line 1"},
		{"bench replication --profile /does/not/exist", "no such file"},
		{"bench replication --view-change-timeout 1ms", "twice the heartbeat"},
		{"bench replicatoin", "did you mean replication"},
	})
}

// TestInputsThatCannotBeRead: errors in the input are usage errors, not server errors.
func TestInputsThatCannotBeRead(t *testing.T) {
	directory, err := os.Open(t.TempDir())
	require.NoError(t, err)
	defer func() { require.NoError(t, directory.Close()) }()
	for _, line := range []string{"txn", "put a -", "txn " + directory.Name()} {
		var errs bytes.Buffer
		code := run(t.Context(), strings.Fields(line), Streams{In: directory, Out: io.Discard, Err: &errs})
		require.Equal(t, ExitUsage, code, errs.String())
		require.Contains(t, errs.String(), "is a directory")
	}
}

func TestUnavailable(t *testing.T) { synctest.Test(t, testUnavailable) }

func testUnavailable(t *testing.T) {
	for _, line := range []string{"get a", "status", "put a b", "load ."} {
		got := execute(t, "", append(strings.Fields(line), "--coordinators", "127.0.0.1:1", "--timeout", "100ms")...)
		require.Equal(t, ExitUnavailable, got.code, got.err)
		require.Contains(t, got.err, "--coordinators", "the error says what to do next")
	}
}

// TestNobodyListens: if there is no cluster, a command does not wait forever, nor for the whole --timeout.
func TestNobodyListens(t *testing.T) {
	for _, line := range []string{"get a", "status"} {
		testutil.RunVirtual(t, line, func(t *testing.T) {
			got := execute(t, "", append(strings.Fields(line), "--coordinators", "127.0.0.1:1", "--timeout", "0")...)
			require.Equal(t, ExitUnavailable, got.code, got.err)
			require.Contains(t, got.err, "connection refused")
		})
	}
}

func TestFlagsComeBeforeVariables(t *testing.T) {
	flags := pflag.NewFlagSet("test", pflag.ContinueOnError)
	both := flags.String("log-level", "info", "")
	variable := flags.Int("rounds", 1, "")
	neither := flags.String("listen", "standard", "")
	require.NoError(t, flags.Parse([]string{"--log-level", "warn"}))
	lookup := func(name string) (string, bool) {
		value, ok := map[string]string{"VIEWLINE_LOG_LEVEL": "debug", "VIEWLINE_ROUNDS": "3"}[name]
		return value, ok
	}
	require.NoError(t, setFromEnvironment(flags, lookup))
	require.Equal(t, []any{"warn", 3, "standard"}, []any{*both, *variable, *neither})
	flags.Int("accounts", 1, "")
	err := setFromEnvironment(flags, func(string) (string, bool) { return "many", true })
	code, _ := Classify(err, "viewline")
	require.Equal(t, ExitUsage, code)
	t.Setenv("VIEWLINE_OUTPUT", "xml")
	require.Equal(t, ExitUsage, execute(t, "", "version").code, "a variable's value is checked as a flag's is")
}

// TestRefusesPlaintext: neither nodes nor clients send anything in plaintext beyond loopback, unless that is
// allowed.
func TestRefusesPlaintext(t *testing.T) {
	for _, line := range []string{"get a", "status", "load .", "bench"} {
		got := execute(t, "", append(strings.Fields(line), "--coordinators", "127.0.0.1:1,10.0.0.1:7001")...)
		require.Equal(t, ExitRefused, got.code, got.err)
		require.Contains(t, got.err, "--insecure")
	}
	got := execute(t, "", "member", "add", "--group", "1", "10.0.0.1:7001", "--coordinators", "127.0.0.1:1")
	require.Equal(t, ExitRefused, got.code, got.err)
	require.Contains(t, got.err, "--insecure")
	require.Equal(t, ExitUsage, execute(t, "", "member", "add", "--group", "1", "nowhere").code)
}

func TestNodeConfigPrecedence(t *testing.T) {
	layout, err := cluster.LocalLayout(t.TempDir(), 1, 1, 1)
	require.NoError(t, err)
	done, err := cluster.Initialise(layout)
	require.NoError(t, err)
	file := done.Nodes[1]
	config, err := (&nodeFlags{config: file}).read("shardserver")
	require.NoError(t, err)
	require.Equal(t, config.Address(), config.Listen)
	config, err = (&nodeFlags{config: file, listen: "127.0.0.1:9", data: "/elsewhere"}).read("shardserver")
	require.NoError(t, err)
	require.Equal(t, []string{"127.0.0.1:9", "/elsewhere"}, []string{config.Listen, config.Data})

	for _, peers := range []map[string]string{{"one": "127.0.0.1:9"}, {"1": "127.0.0.1:9"}, {"2": "nowhere"}} {
		_, err = (&nodeFlags{config: file, peers: peers}).read("shardserver")
		code, _ := Classify(err, "viewline")
		require.Equal(t, ExitUsage, code, err)
	}
	got := execute(t, "", "coordinator", "--config", file)
	require.Equal(t, ExitUsage, got.code)
	require.Contains(t, got.err, "viewline shardserver")
	got = execute(t, "", "shardserver", "--config", file, "--listen", "0.0.0.0:0")
	require.Equal(t, ExitRefused, got.code, got.err)
	require.Contains(t, got.err, "--insecure")
	got = execute(t, "", "shardserver", "--config", file, "--log-level", "loud")
	require.Equal(t, ExitUsage, got.code)
}

func TestInitCommand(t *testing.T) {
	path := filepath.Join(t.TempDir(), "cluster.toml")
	text := "[[coordinator]]\nreplica = 1\naddress = \"127.0.0.1:7000\"\n[[shard]]\nid = 1\n[[shard.replica]]\nreplica = 1\naddress = \"127.0.0.1:7101\"\n"
	require.NoError(t, os.WriteFile(path, []byte(text), 0o600))
	first := execute(t, "", "init", path)
	require.Equal(t, ExitOK, first.code, first.err)
	require.Contains(t, first.out, "viewline coordinator --config "+filepath.Join(filepath.Dir(path), "viewline-data", "coordinator-1", "node.toml"))
	require.Contains(t, first.out, "viewline shardserver --config")
	require.True(t, strings.HasSuffix(first.out, "\n  export VIEWLINE_COORDINATORS=127.0.0.1:7000\n  viewline status\n"), first.out)
	second := execute(t, "", "init", path)
	require.Equal(t, ExitOK, second.code)
	require.Contains(t, second.out, "nothing is changed")
	require.Contains(t, second.out, "Leave out the --config of a replica that has left, and delete its directory.")
	require.NotContains(t, first.out, "has left")
	require.NoError(t, os.RemoveAll(filepath.Join(filepath.Dir(path), "viewline-data", "shard-1-1", "data")))
	third := execute(t, "", "init", path)
	require.Equal(t, ExitRefused, third.code)
}

// TestExampleFile: the example file in the README is a valid layout, and its coordinator is at the default address
// of the commands.
func TestExampleFile(t *testing.T) {
	layout, err := cluster.ReadLayout(filepath.Join("..", "..", "examples", "cluster.toml"))
	require.NoError(t, err)
	var coordinators []string
	for _, member := range layout.Coordinator {
		coordinators = append(coordinators, member.Address)
	}
	require.Equal(t, coordinators, DefaultCoordinators())
	require.Len(t, layout.Shards, 2)
}

func TestVersionAndHelp(t *testing.T) {
	require.Contains(t, execute(t, "", "version").out, "viewline ")
	var v Version
	require.NoError(t, json.Unmarshal([]byte(execute(t, "", "version", "-o", "json").out), &v))
	help := execute(t, "", "--help")
	require.Equal(t, ExitOK, help.code)
	for code := ExitOK; code <= ExitVerification; code++ {
		require.Contains(t, help.out, fmt.Sprintf("\n  %d  ", code))
	}
}

// TestOnACluster uses every command that needs a cluster.
func TestOnACluster(t *testing.T) { synctest.Test(t, testOnACluster) }

func testOnACluster(t *testing.T) {
	c := startCluster(t, cluster.Options{Coordinators: 1, Shards: 2, Replicas: 3})
	t.Setenv("VIEWLINE_COORDINATORS", strings.Join(c.Endpoints(), ","))
	testutil.Step(t, "keys", testKeys)
	testutil.Step(t, "get gives back", testGetReturnsValueUnchanged)
	testutil.Step(t, "get at a timestamp", func(t *testing.T) { testGetAt(t, c) })
	testutil.Step(t, "get and scan by age", testGetByAge)
	testutil.Step(t, "writes as JSON", testWritesAsJSON)
	testutil.Step(t, "add and expire", testAddAndExpire)
	testutil.Step(t, "where", func(t *testing.T) { testWhere(t, c) })
	testutil.Step(t, "scan", testScan)
	testutil.Step(t, "watch", func(t *testing.T) { testWatch(t, c) })
	testutil.Step(t, "txn", testTxn)
	testutil.Step(t, "tree", testTree)
	testutil.Step(t, "verify as JSON", testVerifyAsJSON)
	testutil.Step(t, "trees of one name", testLoadWarnsBeforeReplacing)
	testutil.Step(t, "wrong address", func(t *testing.T) { testWrongAddress(t, c) })
	testutil.Step(t, "status", func(t *testing.T) { testStatus(t, c) })
}

func testKeys(t *testing.T) {
	require.Equal(t, result{}, execute(t, "", "put", "alice", "100"))
	require.Equal(t, result{out: "100\n"}, execute(t, "", "get", "alice"))
	require.Equal(t, result{out: "100\n"}, execute(t, "", "get", "alice", "--latest"))
	require.Equal(t, result{}, execute(t, "from\nstdin", "put", "bob", "-"))
	require.Equal(t, result{}, execute(t, "", "put", "empty", ""))
	require.Equal(t, result{out: "\n"}, execute(t, "", "get", "empty"))

	got := execute(t, "", "get", "alice", "bob", "nobody")
	require.Equal(t, ExitNotFound, got.code)
	require.Equal(t, "OID     VALUE\nalice   \"100\"\nbob     \"from\\nstdin\"\nnobody  (not found)\n", got.out)
	got = execute(t, "", "get", "alice", "nobody", "-o", "json")
	require.Equal(t, ExitNotFound, got.code)
	require.JSONEq(t, `[{"oid":"alice","present":true,"value":"100","value_base64":"MTAw"},{"oid":"nobody","present":false}]`, got.out)
	for _, line := range [][]string{{"get", "nobody"}, {"get", "nobody", "--latest"}} {
		got = execute(t, "", line...)
		require.Equal(t, ExitNotFound, got.code)
		require.Empty(t, got.out)
	}
	require.Equal(t, result{}, execute(t, "\xff\x00", "put", "b\xfen", "-"))
	require.JSONEq(t, `[{"oid_base64":"Yv5u","present":true,"value_base64":"/wA="}]`, execute(t, "", "get", "b\xfen", "-o", "json").out)
	require.Equal(t, "OID       VALUE\n\"b\\xfen\"  \"\\xff\\x00\"\nalice     \"100\"\n", execute(t, "", "get", "b\xfen", "alice").out)
	require.Equal(t, result{}, execute(t, "", "delete", "alice", "bob", "nobody"))
	require.Equal(t, ExitNotFound, execute(t, "", "get", "alice").code)
	require.Equal(t, ExitRefused, execute(t, "", "put", strings.Repeat("x", 5000), "1").code)
	require.Equal(t, ExitRefused, execute(t, strings.Repeat("x", 2<<20), "put", "large", "-").code)
}

// testWrongAddress: if the coordinator's address belongs to a shard's node, the error says so immediately, and does
// not report anything as unavailable.
func testWrongAddress(t *testing.T, c *cluster.Cluster) {
	for _, command := range []string{"get", "status"} {
		line := []string{command, "--coordinators", c.Groups()[1].Members[0].Address, "--timeout", "0"}
		if command == "get" {
			line = append(line, "a")
		}
		got := execute(t, "", line...)
		require.Equal(t, ExitUnavailable, got.code)
		require.Contains(t, got.err, "is a node of shard 1")
		require.Contains(t, got.err, "give the coordinator's own addresses")
		require.NotContains(t, got.err, "no coordinator answers")
	}
}

func testStatus(t *testing.T, c *cluster.Cluster) {
	got := execute(t, "", "status")
	require.Equal(t, ExitOK, got.code, got.err)
	require.Equal(t, 1+7+1+1, strings.Count(got.out, "\n"))
	require.Equal(t, 3, strings.Count(got.out, "serving"))
	require.Contains(t, got.out, "No group can lose a replica.")
	require.NoError(t, c.Kill(2, 3))
	require.NoError(t, c.Kill(2, 2))
	got = execute(t, "", "status", "-o", "json")
	require.Equal(t, ExitUnavailable, got.code)
	var status struct {
		Replicas   []operator.Replica  `json:"replicas"`
		Assessment operator.Assessment `json:"assessment"`
	}
	require.NoError(t, json.NewDecoder(io.Reader(strings.NewReader(got.out))).Decode(&status))
	require.Len(t, status.Replicas, 7)
	require.Equal(t, operator.Down, status.Assessment.Health)
	require.Contains(t, status.Assessment.Sentence, "Shard 2 is down")
}
