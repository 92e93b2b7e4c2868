package main

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/clustertest"
	"github.com/viewline/viewline/cmd/viewline/internal/cli"
	"github.com/viewline/viewline/keys"
)

func TestCommandsAcceptTheKeysThatTheyPrint(t *testing.T) {
	synctest.Test(t, testCommandsAcceptTheKeysThatTheyPrint)
}

func testCommandsAcceptTheKeysThatTheyPrint(t *testing.T) {
	c := startCluster(t, cluster.Options{Coordinators: 1, Shards: 1, Replicas: 1})
	t.Setenv("VIEWLINE_COORDINATORS", strings.Join(c.Endpoints(), ","))
	text := func(arguments ...string) string {
		t.Helper()
		got := execute(t, "", append(arguments, "--key-format", "text")...)
		require.Equal(t, cli.ExitOK, got.code, got.err)
		return got.out
	}
	order, err := keys.Pack("order", 200)
	require.NoError(t, err)
	stored := []string{order, "\x02order\x00\xffs\x00", "(1)", "-x", "a b", `a\x00`, "plain", strings.Repeat("\xff", 4096)}
	connected := clustertest.Clerk(t, c)
	for i, key := range stored {
		require.NoError(t, connected.Put(t.Context(), key, fmt.Append(nil, i)))
	}
	var listed []cli.JSONKey
	require.NoError(t, json.Unmarshal([]byte(text("scan", "", "--keys-only", "-o", "json")), &listed))
	require.Len(t, listed, len(stored))
	table := strings.Split(text("scan", "", "--keys-only"), "\n")[1:]
	for i, key := range listed {
		require.Equal(t, cli.JSONKey{OID: table[i]}, key)
		require.Equal(t, fmt.Sprintln(i), text("get", key.OID))
		require.Contains(t, text("where", key.OID), "\n"+key.OID+" is in slot")
		require.Equal(t, cli.ExitOK, execute(t, "add "+key.OID+" 10", "txn", "--key-format=text").code)
		text("add", key.OID, "10")
		value, err := connected.Get(t.Context(), stored[i])
		require.NoError(t, err)
		require.Equal(t, fmt.Sprint(i+20), string(value))
	}

	const orders = "OID            VALUE\n(\"order\",200)  \"20\"\n"
	require.Equal(t, orders, text("scan", `("order")`))
	require.Equal(t, result{out: orders}, execute(t, `scan ( "order" ) # whole elements`, "txn", "--key-format=text"))
	require.Contains(t, text("scan", `"\x02order\x00"`), `("order\x00s")`, "a string is a prefix of bytes")

	var put struct {
		Timestamp string
		Objects   []cli.JSONKey
	}
	require.NoError(t, json.Unmarshal([]byte(text("put", `("order\x00s", 1)`, "v", "-o", "json")), &put))
	require.Equal(t, []cli.JSONKey{{OID: `("order\x00s",1)`}}, put.Objects)
	text("put", `("order\x00s",2)`, "v")
	require.Contains(t, execute(t, "", "add", `("order\x00s",2)`, "1", "--key-format=text").err, `("order\x00s",2) is "v"`)
	text("delete", `("order",200)`)
	text("put", `"\xff"`, "v")
	out, _ := watchLines(t, 2, `("order")`, "--key", `"\xff"`, "--from", put.Timestamp, "--key-format=text")
	require.Equal(t, "(\"order\",200)  (deleted)\n\"\\xff\"  \"v\"\n", out)
	got := execute(t, "", "get", `("order",200)`, "--key-format=text")
	require.Equal(t, cli.ExitNotFound, got.code)
	require.Contains(t, got.err, `not found: ("order",200)`)

	require.Equal(t, "shop: read:, write:(\"order\",200)\n", text("user", "add", "shop", `write:("order", 200)`, "read:()"))
	var raw, printed userRow
	require.NoError(t, json.Unmarshal([]byte(execute(t, "", "user", "show", "shop", "-o", "json").out), &raw))
	require.Equal(t, [][]byte{[]byte("write:" + order)}, raw.GrantsBase64)
	require.NoError(t, json.Unmarshal([]byte(text("user", "show", "shop", "-o", "json")), &printed))
	require.Equal(t, "shop: no grants\n", text(append([]string{"user", "revoke", "shop"}, printed.Grants...)...))

	require.Equal(t, result{out: "22\n"}, execute(t, "", "get", "(1)"), "without the flag, an argument is the key")
	for _, grant := range []string{`read:\x02order\x00`, "read:\x02tenant", `read:("order")`} {
		got = execute(t, "", "user", "grant", "shop", grant)
		require.Equal(t, cli.ExitOK, got.code)
		require.Contains(t, got.err, "use --key-format text")
	}
}

func TestCommandsWithoutKeyFormat(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, cluster.Options{Coordinators: 1, Shards: 1, Replicas: 1})
		t.Setenv("VIEWLINE_COORDINATORS", strings.Join(c.Endpoints(), ","))
		key, err := keys.Pack("event", "gig")
		require.NoError(t, err)
		connected := clustertest.Clerk(t, c)
		_, err = connected.Get(t.Context(), key)
		assert.ErrorContains(t, err, `not found: ("event","gig")`)
		require.NoError(t, connected.Put(t.Context(), key, []byte("v")))
		assert.ErrorContains(t, connected.Add(t.Context(), key, 1), `("event","gig") is "v"`)
		for _, c := range []struct{ line, out, err string }{
			{"add n -5", "", ""},
			{"add --timeout 1s n -5 -o table", "", ""},
			{"put (1) -1.5", "", ""},
			{"get n", "-10\n", ""},
			{"scan --keys-only", "OID\n(\"event\",\"gig\")\n\"(1)\"\nn\n", ""},
			{"scan --prefix n --count", "1\n", ""},
			{`scan ("event")`, "OID  VALUE\n", "--key-format text"},
			{`scan ("event") --count`, "0\n", "--key-format text"},
			{`delete --prefix ("event")`, "deleted 0 keys\n", "--key-format text"},
			{`export - --prefix ("event")`, "", "--key-format text"},
			{`get ("event","gig")`, "", "--key-format text"},
			{"scan (1 --count", "1\n", ""},
		} {
			got := execute(t, "", strings.Fields(c.line)...)
			assert.Equal(t, c.out, got.out, c.line)
			assert.Contains(t, got.err, c.err, c.line)
			assert.Equal(t, c.err == "", got.err == "", "%s: %s", c.line, got.err)
		}
	})
}

func TestKeyFormatUsageErrors(t *testing.T) {
	t.Setenv("VIEWLINE_COORDINATORS", "none") // nothing may connect
	t.Setenv("VIEWLINE_KEY_FORMAT", "text")
	requireUsageErrors(t, []usageCase{
		{"get a --key-format hex", "must be raw or text"},
		{"get (order)", "viewline get --help"},
		{`put a\x00 v`, "need double quotes"},
		{"add (1 1", "invalid key"},
		{`delete a "b`, "invalid key"},
		{"scan (", "invalid key"},
		{"watch --key (", "invalid key"},
		{"where (", "invalid key"},
		{`user grant shop read:\x02order\x00`, "need double quotes"},
		{`put --key-format text ("n") -x`, `viewline put --key-format text -- '("n")' -x`},
	})
	require.Contains(t, execute(t, "get a\nget (1)x", "txn").err, "line 2: no space after")
}
