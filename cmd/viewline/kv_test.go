package main

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/clustertest"
	"github.com/viewline/viewline/cmd/viewline/internal/cli"
	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/txn"
)

func testKeys(t *testing.T) {
	require.Equal(t, result{}, execute(t, "", "put", "alice", "100"))
	require.Equal(t, result{out: "100\n"}, execute(t, "", "get", "alice"))
	require.Equal(t, result{out: "100\n"}, execute(t, "", "get", "alice", "--latest"))
	require.Equal(t, result{}, execute(t, "from\nstdin", "put", "bob", "-"))
	require.Equal(t, result{}, execute(t, "", "put", "empty", ""))
	require.Equal(t, result{out: "\n"}, execute(t, "", "get", "empty"))

	got := execute(t, "", "get", "alice", "bob", "nobody")
	require.Equal(t, cli.ExitNotFound, got.code)
	require.Equal(t, "OID     VALUE\nalice   \"100\"\nbob     \"from\\nstdin\"\nnobody  (not found)\n", got.out)
	got = execute(t, "", "get", "alice", "nobody", "-o", "json")
	require.Equal(t, cli.ExitNotFound, got.code)
	require.JSONEq(t, `[{"oid":"alice","present":true,"value":"100","value_base64":"MTAw"},{"oid":"nobody","present":false}]`, got.out)
	for _, line := range [][]string{{"get", "nobody"}, {"get", "nobody", "--latest"}} {
		got = execute(t, "", line...)
		require.Equal(t, cli.ExitNotFound, got.code)
		require.Empty(t, got.out)
	}
	require.Equal(t, result{}, execute(t, "\xff\x00", "put", "b\xfen", "-"))
	require.JSONEq(t, `[{"oid_base64":"Yv5u","present":true,"value_base64":"/wA="}]`, execute(t, "", "get", "b\xfen", "-o", "json").out)
	require.Equal(t, "OID       VALUE\n\"b\\xfen\"  \"\\xff\\x00\"\nalice     \"100\"\n", execute(t, "", "get", "b\xfen", "alice").out)
	require.Equal(t, result{}, execute(t, "", "delete", "alice", "bob", "nobody"))
	require.Equal(t, cli.ExitNotFound, execute(t, "", "get", "alice").code)
	require.Equal(t, cli.ExitRefused, execute(t, "", "put", strings.Repeat("x", 5000), "1").code)
	require.Equal(t, cli.ExitRefused, execute(t, strings.Repeat("x", 2<<20), "put", "large", "-").code)
}

// testGetReturnsValueUnchanged: a value from standard input is returned unchanged. A newline is added only to text without one
// at its end, such as a value given as an argument; with --raw, never.
func testGetReturnsValueUnchanged(t *testing.T) {
	for _, c := range []struct{ name, value, written string }{
		{"a word", "100", "100\n"},
		{"nothing", "", "\n"},
		{"a text file", "one\r\ntwo\n", "one\r\ntwo\n"},
		{"bytes that are not UTF-8", "\x89PNG\r\n\x1a\n\xff", "\x89PNG\r\n\x1a\n\xff"},
		{"bytes that happen to be UTF-8", "\x00\x00\x00\x2a", "\x00\x00\x00\x2a"},
	} {
		testutil.Step(t, c.name, func(t *testing.T) {
			require.Equal(t, result{}, execute(t, c.value, "put", "back", "-"))
			require.Equal(t, result{out: c.written}, execute(t, "", "get", "back"))
			require.Equal(t, result{out: c.value}, execute(t, "", "get", "back", "--raw"))
			require.Equal(t, result{out: c.value}, execute(t, "", "get", "back", "--raw", "--latest"))
			var objects []map[string]any
			require.NoError(t, json.Unmarshal([]byte(execute(t, "", "get", "back", "-o", "json").out), &objects))
			require.Equal(t, base64.StdEncoding.EncodeToString([]byte(c.value)), objects[0]["value_base64"], "every value has this field")
		})
	}
	for _, line := range []string{"get a b --raw", "get a --raw -o json"} {
		require.Equal(t, cli.ExitUsage, execute(t, "", strings.Fields(line)...).code, line)
	}
}

// testGetAt checks that --at reads the version of a commit timestamp, and rejects timestamps that are too old or in the
// future.
func testGetAt(t *testing.T, c *cluster.Cluster) {
	written, err := clerk.Do(t.Context(), clustertest.Clerk(t, c), func(tx *clerk.Txn) (*clerk.Txn, error) { return tx, tx.Put("at", []byte("old")) })
	require.NoError(t, err)
	require.Equal(t, result{}, execute(t, "", "put", "at", "new"))
	at := func(timestamp txn.Timestamp) result {
		return execute(t, "", "get", "at", "--at", fmt.Sprint(uint64(timestamp)))
	}
	require.Equal(t, result{out: "old\n"}, at(written.Timestamp()))
	require.Equal(t, cli.ExitNotFound, at(written.Timestamp()-1).code)
	require.Equal(t, cli.ExitRefused, at(0).code)
	future := at(written.Timestamp() + txn.TimestampAt(uint64(time.Hour.Milliseconds())))
	require.Equal(t, cli.ExitUsage, future.code)
	require.Contains(t, future.err, "not issued yet")
	require.Contains(t, execute(t, "", "scan", "at", "--at", fmt.Sprint(uint64(written.Timestamp()))).out, `"old"`)
	for _, line := range []string{"get at --at 1 --latest", "get at --age 1s --latest", "get at --at 1 --age 1s", "scan at --at 1 --age 1s", "get at --age -1s", "scan at --age -1s"} {
		require.Equal(t, cli.ExitUsage, execute(t, "", strings.Fields(line)...).code, line)
	}
}

// testGetByAge checks that --age sees earlier writes, and rejects an age beyond the retained history.
func testGetByAge(t *testing.T) {
	require.Equal(t, result{}, execute(t, "", "put", "age", "1"))
	for _, age := range []string{"0s", "1ms"} {
		time.Sleep(2 * time.Millisecond)
		require.Equal(t, result{out: "1\n"}, execute(t, "", "get", "age", "--age", age))
		require.Contains(t, execute(t, "", "scan", "age", "--age", age).out, `"1"`)
	}
	for _, command := range []string{"get", "scan"} {
		var old result
		testutil.Within(t, func() bool { // the shard enforces the limit only after its first second
			old = execute(t, "", command, "age", "--age", "1h")
			return old.code == cli.ExitRefused
		}, time.Minute, 100*time.Millisecond)
		require.Regexp(t, `age of a snapshot in milliseconds is 36\d{5}, the limit is 12\d{4}`, old.err)
	}
}

// testWritesAsJSON: with JSON output, put and delete print a result, although they print nothing otherwise.
func testWritesAsJSON(t *testing.T) {
	got := execute(t, "", "put", "alice", "1", "-o", "json")
	var written struct{ Timestamp string }
	require.NoError(t, json.Unmarshal([]byte(got.out), &written))
	require.JSONEq(t, `{"committed":true,"timestamp":"`+written.Timestamp+`","objects":[{"oid":"alice"}]}`, got.out)
	got = execute(t, "", "delete", "alice", "b\xfen", "-o", "json")
	require.Regexp(t, `"timestamp": "[1-9]\d+"`, got.out)
	require.JSONEq(t, `[{"oid":"alice"},{"oid_base64":"Yv5u"}]`, got.out[strings.Index(got.out, "["):strings.LastIndex(got.out, "]")+1])
	require.Equal(t, result{out: "1\n"}, execute(t, "", "get", "alice", "--at", written.Timestamp), "the timestamp is that of the put")
	for _, line := range []string{"put alice 1 -o json", "delete alice -o json", "txn -o json"} {
		var errs bytes.Buffer
		code := run(t.Context(), strings.Fields(line), cli.Streams{In: strings.NewReader("get alice"), Out: fullDisk{}, Err: &errs, Network: network})
		require.Equal(t, cli.ExitServer, code, line)
		require.Contains(t, errs.String(), "the transaction committed, but its result could not be written", line)
	}
}

func testAddWithBounds(t *testing.T) {
	require.Equal(t, result{}, execute(t, "", "add", "seats", "3", "--upper", "3"))
	require.Equal(t, result{}, execute(t, "add seats -1 2\nadd seats 1 - 3", "txn"))
	for want, got := range map[string]result{
		`"seats" would become -2`:     execute(t, "", "add", "seats", "-5", "--lower", "-1"),
		`("seats",1) would become 1`:  execute(t, "", "add", `("seats",1)`, "1", "--upper=0", "--key-format=text"),
		"4, outside the range 0 to 3": execute(t, "put ticket 1\nadd seats 1 0 3", "txn"),
		"stdin:1: ":                   execute(t, "add seats -4 0\nput ticket 1", "shell"),
		"stdin:4: ":                   execute(t, "begin\nadd seats 1 - 3\nput ticket 1\ncommit", "shell"),
	} {
		require.Equal(t, cli.ExitRefused, got.code, got.err)
		require.Contains(t, got.err, want)
	}
	require.Equal(t, result{out: "3\n"}, execute(t, "", "get", "seats"))
	require.Equal(t, cli.ExitNotFound, execute(t, "", "get", "ticket").code)
}

// testAddAndExpire checks that add works on decimal text, and that a key written with --for or --ttl expires.
func testAddAndExpire(t *testing.T) {
	require.Equal(t, result{}, execute(t, "", "add", "visitors", "41"))
	require.Equal(t, result{}, execute(t, "", "add", "visitors", "+2"))
	require.Regexp(t, `^{\s+"committed": true,\s+"timestamp": "\d+",\s+"objects": \[\s+{\s+"oid": "visitors"`, execute(t, "", "add", "-o", "json", "--", "visitors", "-1").out)
	require.Equal(t, result{out: "42\n"}, execute(t, "", "get", "visitors"))

	require.Equal(t, result{}, execute(t, "", "put", "word", "cheap"))
	got := execute(t, "", "add", "word", "1")
	require.Equal(t, cli.ExitRefused, got.code)
	require.Contains(t, got.err, `atomic operation cannot be applied: add 1: "word" is "cheap"`)

	require.Equal(t, result{}, execute(t, "", "put", "short", "x", "--for", "1ms"))
	testutil.Within(t, func() bool { return execute(t, "", "get", "short").code == cli.ExitNotFound }, time.Minute, time.Millisecond)
	require.Equal(t, result{}, execute(t, "", "put", "long", "--ttl", "1h", "x"))
	require.Equal(t, result{out: "x\n"}, execute(t, "", "get", "long"))
	for _, command := range []string{"get", "scan"} {
		var entries []struct {
			Expires   txn.Timestamp `json:"expires,string"`
			ExpiresAt time.Time     `json:"expires_at"`
		}
		require.NoError(t, json.Unmarshal([]byte(execute(t, "", command, "long", "-o", "json").out), &entries))
		require.WithinDuration(t, time.Now().Add(time.Hour), entries[0].ExpiresAt, time.Minute)
		require.EqualValues(t, entries[0].ExpiresAt.UnixMilli(), entries[0].Expires.Millis())
	}
	for _, ttl := range []string{"0s", "-1s"} {
		got := execute(t, "", "put", "never", "x", "--for", ttl)
		require.Equal(t, cli.ExitUsage, got.code, got.err)
		require.Contains(t, got.err, `"never" has a time to live of `+ttl)
	}
	require.Equal(t, cli.ExitNotFound, execute(t, "", "get", "never").code)
}

// testScan checks that scan prints its entries in the format of get.
func testScan(t *testing.T) {
	for _, oid := range []string{"scan/a", "scan/b c", "scan/\xff"} {
		require.Equal(t, result{}, execute(t, "", "put", oid, "1"))
	}
	require.Equal(t, "OID          VALUE\nscan/a       \"1\"\n\"scan/b c\"   \"1\"\n\"scan/\\xff\"  \"1\"\n", execute(t, "", "scan", "scan/").out)
	require.Equal(t, "OID\n\"scan/\\xff\"\n\"scan/b c\"\n", execute(t, "", "scan", "scan/", "--reverse", "--limit", "2", "--keys-only").out)
	require.JSONEq(t, `[{"oid":"scan/b c","present":true,"value":"1","value_base64":"MQ=="}]`, execute(t, "", "scan", "scan/b", "-o", "json").out)
	require.JSONEq(t, `[{"oid":"scan/a"},{"oid":"scan/b c"},{"oid_base64":"c2Nhbi//"}]`, execute(t, "", "scan", "scan/", "--keys-only", "-o", "json").out)
	require.Equal(t, result{out: "[]\n"}, execute(t, "", "scan", "scan/none", "-o", "json"))
	require.Equal(t, cli.ExitUsage, execute(t, "", "scan", "scan/", "--limit", "-1").code)
	require.Equal(t, cli.ExitUsage, execute(t, "", "scan", "a", "b").code)
}

// The write certainly did not commit, and the hint says how to diagnose the cluster.
func TestWriteWithoutCoordinatorQuorumIsUnavailable(t *testing.T) {
	synctest.Test(t, testWriteWithoutCoordinatorQuorumIsUnavailable)
}

func testWriteWithoutCoordinatorQuorumIsUnavailable(t *testing.T) {
	c := startCluster(t, cluster.Options{Coordinators: 3, Shards: 1, Replicas: 1})
	t.Setenv("VIEWLINE_COORDINATORS", strings.Join(c.Endpoints(), ","))
	require.Equal(t, result{}, execute(t, "", "put", "a", "1"))
	time.Sleep(time.Second) // a backup applies the first map only after a heartbeat
	require.NoError(t, c.Kill(0, 1))
	require.NoError(t, c.Kill(0, 2))
	got := execute(t, "", "put", "a", "2", "--timeout", "3s") // long enough for a map from the third coordinator
	require.Equal(t, cli.ExitUnavailable, got.code, got.err)
	require.Contains(t, got.err, "check which nodes are reachable with: viewline status")
}

func testTxn(t *testing.T) {
	got := execute(t, "put a 1\nput \"b c\" `'x'`\nget a\nget none # a comment\ndelete a\nget a", "txn")
	require.Equal(t, result{
		out: "OID   VALUE\na     \"1\"\nnone  (not found)\na     (not found)\n",
	}, got)
	file := filepath.Join(t.TempDir(), "script")
	require.NoError(t, os.WriteFile(file, []byte("get \"b c\""), 0o600))
	got = execute(t, "", "txn", file, "-o", "json")
	require.JSONEq(t, `[{"oid":"b c","present":true,"value":"'x'","value_base64":"J3gn"}]`, got.out)
	got = execute(t, "put s/1 a\nadd s/2 7\nappend s/1 b\nscan s/\nadd s/2 -9\nget s/2", "txn")
	require.Equal(t, result{out: "OID  VALUE\ns/1  \"ab\"\ns/2  \"7\"\ns/2  \"-2\"\n"}, got)
	require.Equal(t, result{}, execute(t, "", "txn", "-"))
	require.Equal(t, result{out: "[]\n"}, execute(t, "", "txn", "-o", "json"))
	got = execute(t, "put d 1\nput "+strings.Repeat("x", 5000)+" 1", "txn")
	require.Equal(t, cli.ExitRefused, got.code)
	require.Contains(t, got.err, "line 2 of the script: ")
	require.Equal(t, cli.ExitNotFound, execute(t, "", "get", "d").code, "the transaction is atomic")
	// The id of a transaction that never existed, with a recent timestamp, because an older one may count as
	// forgotten.
	recent := txn.Attempt{ID: txn.TxnID{Home: 1, Sequence: 1}, Number: 1, TS: txn.TimestampAt(uint64(time.Now().UnixMilli()))}
	got = execute(t, "", "outcome", recent.String())
	require.Equal(t, result{out: "aborted: it did not happen\n"}, got)
}

func testWhere(t *testing.T, c *cluster.Cluster) {
	members := c.Groups()[1].Members
	var place struct {
		OID        string
		Slot       int
		Shard      int
		MapVersion int `json:"map_version"`
		Replicas   []struct {
			Replica       uint32
			Address, Role string
		}
	}
	var got result
	testutil.Within(t, func() bool { // until the coordinator has heard from the shard's primary
		got = execute(t, "", "where", "alice", "-o", "json")
		return got.code != cli.ExitOK || strings.Contains(got.out, `"primary"`)
	}, 20*time.Second, 10*time.Millisecond)
	require.Equal(t, cli.ExitOK, got.code, got.err)
	require.NoError(t, json.Unmarshal([]byte(got.out), &place))
	require.Equal(t, []any{"alice", 175, 1}, []any{place.OID, place.Slot, place.Shard})
	require.Positive(t, place.MapVersion)
	require.Len(t, place.Replicas, len(members))
	text := "GROUP REPLICA ADDRESS ROLE "
	for i, replica := range place.Replicas {
		require.Equal(t, members[i].Address, replica.Address)
		text += fmt.Sprintf("shard 1 %d %s %s ", replica.Replica, replica.Address, replica.Role)
	}
	text += fmt.Sprintf("alice is in slot 175, which shard 1 serves (shard map version %d).", place.MapVersion)
	got = execute(t, "", "where", "alice")
	require.Equal(t, cli.ExitOK, got.code, got.err)
	require.Equal(t, text, strings.Join(strings.Fields(got.out), " "))

	for _, oid := range []string{"", strings.Repeat("x", 5000)} {
		got = execute(t, "", "where", oid)
		require.Equal(t, cli.ExitRefused, got.code)
		require.Regexp(t, `key has \d+ bytes`, got.err)
		require.Empty(t, got.out)
	}
}
