package main

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/cmd/viewline/internal/cli"
	"github.com/viewline/viewline/internal/base/buildinfo"
	"github.com/viewline/viewline/internal/testing/testutil"
)

func TestUsageErrors(t *testing.T) {
	config := filepath.Join(t.TempDir(), "bad.toml")
	require.NoError(t, os.WriteFile(config, []byte("colour = 1\n"), 0o600))
	requireUsageErrors(t, []usageCase{
		{"member add --group 1 4 127.0.0.1:1", `invalid node address "4": must be HOST:PORT`},
		{"member replace --group 1 3 127.0.0.1:99999", `invalid node address "127.0.0.1:99999": must be HOST:PORT`},
		{"get", "wrong number of arguments (0); usage: viewline get KEY..."},
		{"where", "wrong number of arguments (0); usage: viewline where KEY"},
		{"where -x", "a key that starts with - must follow --: viewline where -- -x"},
		{"put a", "wrong number of arguments (1); usage: viewline put KEY VALUE|-"},
		{"get a --timeout -1s", "must not be negative"},
		{"load . --name a/b --coordinators 127.0.0.1:1 --timeout 10ms", "is not a file name"},
		{"load /dev/null", "not a directory"},
		{"putt a b", "did you mean put"},
		{"set a b", "did you mean put?"},
		{"rm a", "did you mean delete?"},
		{"ls", "did you mean scan?"},
		{"gett a", "did you mean get?"},
		{"frobnicate", `unknown command "frobnicate"`},
		{"get a --colour red", "unknown flag"},
		{"get a -o xml", "must be table or json"},
		{"get a b --latest -o JSON", "--latest accepts only one key"},
		{"get a b --latest", "--latest accepts only one key"},
		{"get a --coordinators nowhere", "missing port"},
		{"outcome 17", "malformed transaction id"},
		{"txn /does/not/exist", "no such file"},
		{"coordinator", "--config is required"},
		{"shardserver --config " + config, "unknown key colour"},
		{"init /does/not/exist", "no such file"},
		{"load /does/not/exist", "no such file"},
		{"chaos --durability iron", "sync, async or memory"},
		{"chaos --partitions walls", "namespaces, proxy or off"},
		{"chaos --replicas 2", "need 3 or more"},
		{"sim vr --seeds -1", `invalid argument "-1" for "--seeds" flag: must be a non-negative integer`},
		{"sim vr --seed 99999999999999999999", "the number is out of range"},
		{"put a b --ttl 60", `"--for" or "--ttl" flag: must be a duration`},
		{"sim vr --reduce x", `"--reduce" flag: must be an integer` + "\n"},
		{"sim vr --trace=x", "must be true or false"},
		{"bench --theta x", "must be a number"},
		{"sim cluster --seeds 0", "--seeds must be greater than 0"},
		{"sim cluster --trace", "--trace requires --seed N"},
		{"get a --timeout 5", `like "30s" or "5m"; a duration needs a unit`},
		{"put k -x", "a value that starts with - must follow --: viewline put -- k -x"},
		{"put k -x --timeout 1s", "must follow --: viewline put -- KEY VALUE|-"},
		{"put k --5", "a value that starts with - must follow --"},
		{"put k v --for 5", `like "30s" or "5m"; a duration needs a unit`},
		{"add k", "wrong number of arguments (1); usage: viewline add KEY NUMBER"},
		{"add k one", `"one" is not an integer from -2^63 to 2^63-1`},
		{"add k 9223372036854775808", "is not an integer"},
		{"add k -1 --lower -1 --upper -2", "the lower bound -1 is above the upper bound -2"},
		{"add k 1.5", "is not an integer"},
		{"add -k 5", "must follow --: viewline add -- -k 5"},
		{"add k -1.5", `"-1.5" is not an integer`},
		{"scan a --prefix b", "either as an argument or with --prefix"},
		{"get -x", "a key that starts with - must follow --: viewline get -- -x"},
		{"completion bash extra", "usage: viewline completion bash"},
		{"completion nosuch", `unknown command "nosuch"`},
		{"help nosuch", `unknown command "nosuch"`},
		{"help member lisst", "did you mean list"},
		{"member nosuch", `unknown command "nosuch"`},
		{"demo --dir /does/not/exist", "no such file"},
		{"demo extra", "wrong number of arguments (1); usage: viewline demo"},
	})
	got := execute(t, "fetch a", "txn", "-")
	require.Equal(t, cli.ExitUsage, got.code)
	require.Contains(t, got.err, "line 1")
}

func TestErrorsLeadToTheRightCommand(t *testing.T) {
	config := filepath.Join(t.TempDir(), "bad.toml")
	require.NoError(t, os.WriteFile(config, []byte("colour = 1\n"), 0o600))
	requireUsageErrors(t, []usageCase{
		{"snapshot save x.db", "did you mean backup or restore?"},
		{"snapshot save x.db --endpoints a:1", "did you mean backup or restore?"},
		{"help snapshot", "did you mean backup or restore?"},
		{"decommission", "did you mean nodes drain or nodes remove?"},
		{"EXCLUDE a:1", "did you mean nodes drain or nodes remove?"},
		{"dump", "did you mean export or backup?"},
		{"auth enable", "did you mean user?"},
		{"cert create-ca", "did you mean cert authority?"},
		{"member dump", "unknown command \"dump\"\n"},
		{"cas", "did you mean put --if-value?"},
		{"elect", "did you mean lock?"},
		{"lamp", "unknown command \"lamp\"\n"},
		{"sacn", "did you mean scan?"},
		{"del a", "did you mean delete?"},
		{"trensfar", "did you mean transfer?"},
		{"get a --endpoints a:1", "unknown flag: --endpoints; did you mean --coordinators?"},
		{"put a b --rev 1", "unknown flag: --rev\n"},
		{"node status", "see: viewline nodes --help"},
		{"health", "viewline status"},
		{"health a:1", "viewline status"},
		{"load " + config, "viewline import FILE"},
		{"verify s3://bucket/backups", "viewline backup verify LOCATION"},
		{"start --listen 127.0.0.1:0 --placement range --dir " + t.TempDir(), "see: viewline start --help"},
		{"node " + config, "describes node.toml"},
		{"init " + config, "see: viewline init --help"},
	})
}

func TestSuggestionsNameCommandsThatExist(t *testing.T) {
	for _, word := range strings.Fields(`cas lease incr clearrange getrangekeys begin sql dump snapshot undo auth serve
		endpoint configure exclude maintenance quit move-leader locate hotrange workload nodes/ls member/promote
		member/update user/get user/delete user/passwd user/grant-role user/revoke-role cert/create-ca
		cert/create-node cert/create-client cert/list`) {
		_, suggested, found := strings.Cut(execute(t, "", strings.Split(word, "/")...).err, "did you mean ")
		require.True(t, found, word)
		suggested, _, _ = strings.Cut(suggested, "?")
		for line := range strings.SplitSeq(suggested, " or ") {
			path, flag, hasFlag := strings.Cut(line, " --")
			command, rest, err := commandTree(t).Find(strings.Fields(path))
			require.NoError(t, err, line)
			require.Empty(t, rest, line)
			require.True(t, !hasFlag || command.Flag(flag) != nil, line)
		}
	}
}

func TestUnreadableInputIsAUsageError(t *testing.T) {
	directory, err := os.Open(t.TempDir())
	require.NoError(t, err)
	defer func() { require.NoError(t, directory.Close()) }()
	for _, line := range []string{"txn", "put a -", "txn " + directory.Name()} {
		var errs bytes.Buffer
		code := run(t.Context(), strings.Fields(line), cli.Streams{In: directory, Out: io.Discard, Err: &errs})
		require.Equal(t, cli.ExitUsage, code, errs.String())
		require.Contains(t, errs.String(), "is a directory")
	}
}

func TestVersionAndHelp(t *testing.T) {
	require.Contains(t, execute(t, "", "version").out, "viewline "+buildinfo.Version)
	var v buildinfo.Build
	require.NoError(t, json.Unmarshal([]byte(execute(t, "", "version", "-o", "json").out), &v))
	help := execute(t, "", "--help")
	require.Equal(t, cli.ExitOK, help.code)
	for code := cli.ExitOK; code <= cli.ExitVerification; code++ {
		require.Contains(t, help.out, fmt.Sprintf("\n  %d  ", code))
	}
}

func TestHelpGroupsEveryCommand(t *testing.T) {
	var ungrouped []string
	for _, command := range rootCommand(&cli.App{}).Commands() {
		if command.GroupID == "" && !command.Hidden {
			ungrouped = append(ungrouped, command.Name())
		}
	}
	require.Equal(t, []string{"version"}, ungrouped, "list the command in groupByTask")
	require.Regexp(t, `Place replicas manually:\n  init .*\n  member .*\n  node .*\n\n`, execute(t, "", "--help").out)
	require.Regexp(t, `--shards .*\(command line only\)`, execute(t, "", "start", "--help").out)
}

// TestInterrupt: a command that waits, for a cluster or for standard input, ends immediately.
func TestInterrupt(t *testing.T) {
	silent, writer := io.Pipe()
	defer func() { require.NoError(t, writer.Close()) }()
	for _, line := range []string{"get a", "status", "load .", "txn", "put a -"} {
		ctx, cancel := context.WithCancel(t.Context())
		codes := make(chan int, 1)
		var errs bytes.Buffer
		go func() {
			codes <- run(ctx, append(strings.Fields(line), "--coordinators", "127.0.0.1:1", "--timeout", "0"), cli.Streams{In: silent, Out: io.Discard, Err: &errs})
		}()
		cancel()
		select {
		case code := <-codes:
			require.Equal(t, cli.ExitInterrupted, code, "%s: %s", line, errs.String())
		case <-time.After(testutil.Timeout):
			t.Fatal("does not end: " + line)
		}
	}
}

func TestUnwritableOutputFailsTheCommand(t *testing.T) {
	for _, line := range []string{"--help", "help get", "get --help", "version", "--version", "completion fish", "version -o json"} {
		var errs bytes.Buffer
		code := run(t.Context(), strings.Fields(line), cli.Streams{In: strings.NewReader(""), Out: fullDisk{}, Err: &errs})
		require.Equal(t, cli.ExitServer, code, line)
		require.Contains(t, errs.String(), errFull.Error(), line)
	}
}

// TestHelpSucceeds: asking for help is no error, also for commands that only group others.
func TestHelpSucceeds(t *testing.T) {
	for _, line := range []string{
		"", "help", "help get", "help bench backends", "completion", "member", "member --help",
	} {
		got := execute(t, "", strings.Fields(line)...)
		require.Equal(t, cli.ExitOK, got.code, line)
		require.Contains(t, got.out, "Usage:", line)
	}
}

func TestVersionFlagEqualsVersionCommand(t *testing.T) {
	require.Equal(t, execute(t, "", "version"), execute(t, "", "--version"))
	require.Equal(t, execute(t, "", "version", "-o", "json"), execute(t, "", "--version", "-o", "json"))
	t.Setenv("VIEWLINE_VERSION", "v1.2.3") // as in the configuration of a container
	require.Equal(t, cli.ExitOK, execute(t, "").code)
}

func TestEnvironmentValuesAreValidated(t *testing.T) {
	t.Setenv("VIEWLINE_OUTPUT", "xml")
	require.Equal(t, cli.ExitUsage, execute(t, "", "version").code)
}
