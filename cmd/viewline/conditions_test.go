package main

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cmd/viewline/internal/cli"
)

// withStores runs a test on each backend, with commands that connect to its cluster.
func withStores(t *testing.T, test func(t *testing.T)) {
	t.Helper()
	for _, backend := range []string{"vr", "raft"} {
		t.Run(backend, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := startCluster(t, cluster.Options{Backend: backend, Coordinators: 1, Shards: 2, Replicas: 1})
				t.Setenv("VIEWLINE_COORDINATORS", strings.Join(c.Endpoints(), ","))
				test(t)
			})
		})
	}
}

// requireExit runs a command line whose words have no spaces.
func requireExit(t *testing.T, code int, input, line string) result {
	t.Helper()
	got := execute(t, input, strings.Fields(line)...)
	require.Equal(t, code, got.code, "%s: %s", line, got.err)
	return got
}

// versionedList is the output of a read with --versions.
type versionedList struct {
	Entries []struct {
		OID, Value, Version string
		Folder              bool
	}
	Next, Timestamp string
}

func readVersioned(t *testing.T, input, line string) (list versionedList) {
	t.Helper()
	require.NoError(t, json.Unmarshal([]byte(requireExit(t, 0, input, line+" --versions -o json").out), &list))
	return list
}

func TestConditionFlags(t *testing.T) {
	withStores(t, func(t *testing.T) {
		const failed = cli.ExitCondition
		requireExit(t, failed, "", "put k 1 --if-value=")
		requireExit(t, 0, "", "put k 1 --if-absent")
		first := readVersioned(t, "", "get k").Entries[0].Version
		require.Contains(t, requireExit(t, failed, "", "put k 2 --if-absent").err, `"k" is "1"`)
		requireExit(t, 0, "", "put k 1 --if-value 1")
		second := readVersioned(t, "", "get k").Entries[0].Version
		require.Contains(t, requireExit(t, failed, "", "delete k --if-version "+first).err, second)
		for _, write := range []string{"put a 1", "add a 1", "delete a b", "txn"} {
			requireExit(t, failed, "put a 1", write+" --if-key k --if-value 2")
		}
		requireExit(t, cli.ExitNotFound, "", "get a")
		requireExit(t, 0, "", "add a 1 --if-key k --if-version "+second)
		requireExit(t, 0, "", "delete k --if-version "+second)
		requireExit(t, 0, "", "put k 1 --if-version 0")
	})
}

func TestConditionsInScripts(t *testing.T) {
	withStores(t, func(t *testing.T) {
		own := readVersioned(t, "expect-absent k\nput-for k \"\" 2s\nget k", "txn")
		written := own.Timestamp
		require.Equal(t, written, own.Entries[0].Version)
		require.Equal(t, written, readVersioned(t, "get k", "txn").Entries[0].Version)
		for condition, code := range map[string]int{
			`expect k ""`:                 0,
			"expect-version k " + written: 0,
			"expect k x":                  cli.ExitCondition,
			`expect absent ""`:            cli.ExitCondition,
			"expect-absent k":             cli.ExitCondition,
			"expect-version k 0":          cli.ExitCondition,
		} {
			requireExit(t, code, "add done 1\n"+condition, "txn")
			requireExit(t, code, "begin\n"+condition+"\nadd done 1\ncommit", "shell")
		}
		require.Equal(t, "4\n", requireExit(t, 0, "", "get done").out)
		require.Contains(t, requireExit(t, cli.ExitUsage, "expect k x\nput k y", "shell").err, "expect without begin")
		requireExit(t, cli.ExitUsage, "put-for k v soon", "txn")
		time.Sleep(3 * time.Second)
		requireExit(t, cli.ExitNotFound, "", "get k")
	})
}

func TestScanPagesThroughOneSnapshot(t *testing.T) {
	withStores(t, func(t *testing.T) {
		requireExit(t, 0, "put d/a 1\nput \"d/b\\x00\" 2\nput d/c/1 3\nput d/c/2 4\nput d/e 5\nput e 6", "txn")
		for flags, want := range map[string]string{
			"d/":                         "d/a d/b\x00 d/c/1 d/c/2 d/e",
			"d/ --delimiter /":           "d/a d/b\x00 d/c/(folder) d/e",
			"d/ --delimiter / --reverse": "d/e d/c/(folder) d/b\x00 d/a",
			"--start d/c --end e":        "d/c/1 d/c/2 d/e",
			"d/ --start d/c/2 --reverse": "d/e d/c/2",
			"d/ --start e":               "",
			"--keys-only --delimiter /":  "d/(folder) e",
		} {
			var names []string
			for next := ""; ; {
				page := readVersioned(t, "", "scan --limit 1 "+flags+next)
				for _, entry := range page.Entries {
					require.Equal(t, entry.Folder, entry.Version == "")
					names = append(names, entry.OID+map[bool]string{true: "(folder)"}[entry.Folder])
				}
				if page.Next == "" {
					break
				}
				requireExit(t, 0, "", "put d/d late")
				next = fmt.Sprintf(" --page=%s --at=%s", page.Next, page.Timestamp)
			}
			requireExit(t, 0, "", "delete d/d")
			require.Equal(t, want, strings.Join(names, " "), flags)
			require.Equal(t, fmt.Sprintln(len(names)), requireExit(t, 0, "", "scan --count "+flags).out, flags)
		}
		_, next, hasNext := strings.Cut(requireExit(t, 0, "", "scan d/ --limit 2").err, "for the next page, pass")
		require.True(t, hasNext)
		last := requireExit(t, 0, "", "scan d/ --delimiter / --limit 2 --versions"+next)
		require.Regexp(t, `^OID   VERSION {13}VALUE\nd/c/  - {19}\(folder\)\nd/e   \d{18}  "5"\nas of timestamp \d+\n$`,
			last.out)
		require.Empty(t, last.err)

		time.Sleep(2 * time.Second)
		_, next, hasNext = strings.Cut(requireExit(t, 0, "", "scan d/ --limit 4 --age 1s").err, "replace --age with")
		require.True(t, hasNext, "--at excludes --age")
		require.Equal(t, "OID\nd/e\n", requireExit(t, 0, "", "scan d/ --limit 4 --keys-only"+next).out)
	})
}

func TestUsageOfConditionsAndRanges(t *testing.T) {
	requireUsageErrors(t, []usageCase{
		{"put k v --if-absent --if-value 1", "exactly one of"},
		{"put k v --if-absent=false", "exactly one of"},
		{"put k v --if-key other", "exactly one of"},
		{"put k v --if-version=x", "--if-version: the version"},
		{"delete a b --if-absent", "--if-key"},
		{"txn --if-absent", "--if-key"},
		{"delete --prefix a --if-key k --if-absent", "takes no condition"},
		{"get k --versions --raw", "--versions"},
		{"scan --start z --end a --reverse", "--start must be below --end"},
		{"scan --page k/7", "--page"},
		{"scan k/ --page junk", "--page"},
		{"scan --count --versions", "--versions"},
		{"lock job true", "then --"},
		{"lock job --ttl 1ms -- true", "--ttl must be at least"},
		{"lock job -- no-such-program", "no-such-program"},
	})
}
