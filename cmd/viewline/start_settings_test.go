package main

import (
	"bytes"
	"context"
	"encoding/json"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/cmd/viewline/internal/cli"
	"github.com/viewline/viewline/internal/node/config"
	"github.com/viewline/viewline/internal/testing/tempdir"
	"github.com/viewline/viewline/internal/testing/testutil"
)

// startInProcess runs viewline start in virtual time, until stop is called or the test ends.
func startInProcess(t *testing.T, directory, address string, flags ...string) (stop func()) {
	for _, name := range []string{"GOMAXPROCS", "GOGC", "GOMEMLIMIT"} {
		t.Setenv(name, "set") // start then leaves the runtime's settings alone
	}
	ctx, cancel := context.WithCancel(context.WithoutCancel(t.Context()))
	ended := make(chan int, 1)
	var log strings.Builder
	go func() {
		arguments := []string{"start", "--dir", directory, "--listen", address, "--log-level", "error"}
		ended <- run(ctx, append(arguments, flags...), cli.Streams{Out: io.Discard, Err: &log, Network: network})
	}()
	stop = sync.OnceFunc(func() {
		time.Sleep(time.Second) // let the start finish
		cancel()
		code := <-ended
		assert.Equal(t, cli.ExitOK, code, log.String())
	})
	t.Cleanup(stop)
	return stop
}

// startThree runs three nodes in the directories 1 to 3 of root, and waits until they have their replicas.
func startThree(t *testing.T, root string, flags ...string) (stop func()) {
	const addresses = "127.0.0.1:9001,127.0.0.1:9002,127.0.0.1:9003"
	t.Setenv("VIEWLINE_COORDINATORS", addresses)
	var stops []func()
	for i, address := range strings.Split(addresses, ",") {
		own := append([]string{"--join", addresses, "--expect", "3"}, flags...)
		stops = append(stops, startInProcess(t, filepath.Join(root, "123"[i:i+1]), address, own...))
	}
	eventually(t, "plan", "--wait")
	return func() {
		for _, stop := range stops {
			stop()
		}
	}
}

func TestStartSettingsApplyToEveryReplica(t *testing.T) {
	testutil.SkipUnlessFull(t)
	testutil.RunVirtual(t, "alone", func(t *testing.T) {
		directory := tempdir.New(t)
		t.Setenv("VIEWLINE_COORDINATORS", "127.0.0.1:9001")
		for _, run := range []struct{ flags, memory, history string }{
			{"--memory 64MiB --history 1h", "64MiB", "1h0m0s"},
			{"", "64MiB", "1h0m0s"},
			{"--memory 0", "0", "1h0m0s"},
			{"--memory auto --history 15s", "auto", "15s"},
			{"--history Auto", "auto", "auto"},
			{"--memory auto --history 2m", "auto", "2m0s"},
		} {
			stop := startInProcess(t, directory, "127.0.0.1:9001", strings.Fields(run.flags)...)
			status := strings.Join(strings.Fields(eventually(t, "status", "-o", "json").out), "")
			require.Contains(t, status, `"history":"`+run.history+`","leases":"false","memory":"`+run.memory+`"`)
			stop()
		}
	})
	testutil.RunVirtual(t, "assigned later", func(t *testing.T) {
		root := tempdir.New(t)
		t.Setenv("VIEWLINE_COORDINATORS", "127.0.0.1:9001")
		startInProcess(t, filepath.Join(root, "1"), "127.0.0.1:9001")
		startInProcess(t, filepath.Join(root, "2"), "127.0.0.1:9002", "--join", "127.0.0.1:9001")
		startInProcess(t, filepath.Join(root, "3"), "127.0.0.1:9003", "--join", "127.0.0.1:9001", "--history", "3h")
		testutil.Eventually(t, "status shows the setting of the third node", func() bool {
			return strings.Contains(execute(t, "", "status").out, "Nodes disagree on history")
		})
		files, err := filepath.Glob(filepath.Join(root, "3", "shard-*", config.NodeFile))
		require.NoError(t, err)
		cfg, err := config.ReadNodeConfig(files[0])
		require.NoError(t, err)
		require.Equal(t, 3*time.Hour, cfg.History)
	})
}

func TestStartChangesLeasesAndElectionTimeoutNodeByNode(t *testing.T) {
	testutil.SkipUnlessFull(t)
	const addresses = "127.0.0.1:9001,127.0.0.1:9002,127.0.0.1:9003"
	for _, backend := range []string{"vr", "raft"} {
		testutil.RunVirtual(t, backend, func(t *testing.T) {
			t.Chdir(tempdir.New(t))
			t.Setenv("VIEWLINE_COORDINATORS", addresses)
			stops := map[string]func(){}
			start := func(address, flags string) {
				flags += " --expect 3 --backend " + backend + " --join " + addresses
				stops[address] = startInProcess(t, address[len(address)-1:], address, strings.Fields(flags)...)
			}
			for address := range strings.SplitSeq(addresses, ",") {
				start(address, "")
			}
			eventually(t, "plan", "--wait")
			for _, change := range []struct{ flags, leases, timeout string }{
				{"--leases true --election-timeout 2s", "true", "2s"},
				{"--election-timeout 1s", "true", "1s"},
				{"--leases false --election-timeout 200ms", "false", "200ms"},
			} {
				for i, address := range strings.Split(addresses, ",") {
					stops[address]()
					start(address, change.flags)
					changed := 3 // nodes with the new value of leases
					if strings.Contains(change.flags, "--leases") {
						changed = i + 1
					}
					testutil.Eventually(t, "the node's two replicas have the new settings", func() bool {
						status := execute(t, "", "status", "-o", "json").out
						return strings.Count(status, `"leases": "`+change.leases+`"`) == 2*changed &&
							strings.Count(status, `"view_change": "`+change.timeout+`"`) == 2*(i+1) &&
							strings.Contains(status, "Every group can lose 1 replica")
					})
					require.Equal(t, changed < 3, strings.Contains(succeed(t, "", "status"), "Nodes disagree on leases"))
					succeed(t, "", "put", "k", address)
					require.Equal(t, address+"\n", succeed(t, "", "get", "k"))
				}
			}
		})
	}
}

func TestStartKeepsAFileThatItsFlagsWouldInvalidate(t *testing.T) {
	testutil.RunVirtual(t, "vr", func(t *testing.T) {
		directory := tempdir.New(t)
		startInProcess(t, directory, "127.0.0.1:9001")()
		file := filepath.Join(directory, "shard-1-1", config.NodeFile)
		_, err := config.UpdateNodeConfig(file, map[string]string{"heartbeat": "100ms"})
		require.NoError(t, err)
		got := execute(t, "", "start", "--dir", directory, "--listen=127.0.0.1:9001", "--election-timeout=200ms")
		require.Contains(t, got.err, "requires at least 300ms")
		_, err = config.ReadNodeConfig(file)
		require.NoError(t, err)
	})
}

func TestStartChoosesTheLogOfEveryReplica(t *testing.T) {
	testutil.SkipUnlessFull(t)
	for backend, want := range map[string]string{"vr": "bbolt", "raft": "raft-boltdb"} {
		testutil.RunVirtual(t, backend, func(t *testing.T) {
			startThree(t, tempdir.New(t), "--backend", backend, "--log", "bbolt")
			testutil.Eventually(t, "all six replicas have that log", func() bool {
				return strings.Count(execute(t, "", "status", "-o", "json").out, `"log": "`+want+`"`) == 6
			})
		})
	}
}

func TestStartSplitsAtAnyKey(t *testing.T) {
	for name, c := range map[string]struct{ format, split, below, above string }{
		"tuple":     {"text", "(3)", `(1,"W")`, `(4,"W")`},
		"not UTF-8": {"raw", "\x15\xc8", "(199)", "(200)"},
		"controls":  {"text", `"m\x00\x7f\ufffd"`, "m", "n"},
	} {
		testutil.RunVirtual(t, name, func(t *testing.T) {
			directory := tempdir.New(t)
			t.Setenv("VIEWLINE_COORDINATORS", "127.0.0.1:9001")
			for range 2 {
				stop := startInProcess(t, directory, "127.0.0.1:9001",
					"--shards", "2", "--placement", "range", "--key-format", c.format, "--split", c.split)
				for i, key := range []string{c.below, c.above} {
					var place struct{ Shard int }
					out := succeed(t, "", "where", "--key-format", "text", key, "-o", "json")
					require.NoError(t, json.Unmarshal([]byte(out), &place))
					require.Equal(t, i+1, place.Shard, key)
				}
				stop()
			}
		})
	}
}

// The copy of a running cluster's directories is what a power loss leaves.
func TestForceTakesTheDirectoriesOfStart(t *testing.T) {
	testutil.RunVirtual(t, "async", func(t *testing.T) {
		running, crashed := tempdir.New(t), tempdir.New(t)
		stop := startThree(t, running, "--durability", "async")
		succeed(t, "", "put", "k", "v")
		time.Sleep(time.Second)
		synctest.Wait()
		require.NoError(t, os.CopyFS(crashed, os.DirFS(running)))
		stop()

		t.Chdir(crashed)
		got := execute(t, "", "force", "1", "2", "3")
		require.Equal(t, cli.ExitRefused, got.code, got.err)
		require.Regexp(t, "(?s)Group 0 would continue.*Group 1 would continue", got.out)
		require.Contains(t, execute(t, "", "force", "1", "--accept-loss").err, "only 1 of the given ones")
		require.Contains(t, succeed(t, "", "force", "1", "2", "3", "--accept-loss"), "Done: group 1")
		startThree(t, crashed)
		require.Equal(t, "v\n", succeed(t, "", "get", "k"))
	})
}

func TestForceTakesTheDirectoryOfASingleNode(t *testing.T) {
	testutil.RunVirtual(t, "vr", func(t *testing.T) {
		const address = "127.0.0.1:9001"
		t.Setenv("VIEWLINE_COORDINATORS", address)
		directory := tempdir.New(t)
		stop := startInProcess(t, directory, address)
		eventually(t, "put", "k", "v")
		stop()
		require.Regexp(t, "(?s)== coordinator.*== shard 1.*without force", succeed(t, "", "force", directory))

		segments, _ := filepath.Glob(filepath.Join(directory, "shard-1-1", "data", "segment-*"))
		require.NoError(t, os.Remove(segments[0]))
		require.Equal(t, cli.ExitRefused, execute(t, "", "force", directory).code)
		require.Contains(t, succeed(t, "", "force", directory, "--accept-loss"), "Done: group 1")
		startInProcess(t, directory, address)
		eventually(t, "put", "k", "again")
	})
}

func TestStartRefusesDamageUntilTheReplicaIsDeleted(t *testing.T) {
	testutil.SkipUnlessFullOrRace(t)
	testutil.RunVirtual(t, "vr", func(t *testing.T) {
		root := tempdir.New(t)
		stop := startThree(t, root)
		succeed(t, "", "put", "k", "a value to damage")
		time.Sleep(time.Second)
		stop()
		segments, err := filepath.Glob(filepath.Join(root, "1", "shard-1-1", "data", "segment-*"))
		require.NoError(t, err)
		for _, segment := range segments {
			data, err := os.ReadFile(segment)
			require.NoError(t, err)
			require.NoError(t, os.WriteFile(segment,
				bytes.ReplaceAll(data, []byte("to damage"), []byte("is broken")), 0o600))
		}
		got := execute(t, "", "start", "--dir", filepath.Join(root, "1"), "--listen", "127.0.0.1:9001",
			"--join", "127.0.0.1:9002", "--refuse-damage")
		require.Equal(t, cli.ExitRefused, got.code)
		require.Regexp(t, "(?s)shard-1-1.*move that replica's directory", got.err)

		require.NoError(t, os.RemoveAll(filepath.Join(root, "1", "shard-1-1")))
		startThree(t, root, "--refuse-damage")
		require.Equal(t, "a value to damage\n", succeed(t, "", "get", "k"))
	})
}
