package main

import (
	"encoding/json"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cmd/viewline/internal/cli"
)

// TestUserCommands covers the life cycle of users, grants and tokens.
func TestUserCommands(t *testing.T) { synctest.Test(t, testUserCommands) }

func testUserCommands(t *testing.T) {
	c := startCluster(t, cluster.Options{Coordinators: 1, Shards: 1, Replicas: 1})
	t.Setenv("VIEWLINE_COORDINATORS", strings.Join(c.Endpoints(), ","))
	user := func(words ...string) result { return execute(t, "", append([]string{"user"}, words...)...) }

	require.Equal(t, result{out: "alice: administer\n"}, user("add", "alice", "administer"))
	require.Equal(t, result{out: "bob: read:, write:a b/\n"}, unquoted(user("add", "bob", "write:a b/", "read:")))
	require.Equal(t, cli.ExitRefused, user("add", "bob").code)
	require.Equal(t, result{out: "bob: read:, write:a b/, write:c/\n"}, unquoted(user("grant", "bob", "write:c/")))
	require.Equal(t, result{out: "bob: write:c/\n"}, user("revoke", "bob", "read:", "write:a b/"))
	got := user("revoke", "bob", "read:")
	require.Equal(t, cli.ExitRefused, got.code)
	require.Contains(t, got.err, "bob has no grant read:; it has: write:c/")

	got = user("token", "bob", "--for", "1h")
	require.Regexp(t, regexp.MustCompile(`^vl_bob_[0-9a-f]{64}\n$`), got.out, got.err)
	var row userRow
	require.NoError(t, json.Unmarshal([]byte(user("show", "bob", "-o", "json").out), &row))
	require.Len(t, row.Tokens, 1)
	require.NotNil(t, row.Tokens[0].Expires)
	got = user("token", "bob", "--revoke", "00")
	require.Equal(t, cli.ExitNotFound, got.code)
	require.Contains(t, got.err, "viewline user show")
	require.Equal(t, result{}, user("token", "bob", "--revoke", row.Tokens[0].ID))
	require.Equal(t, result{out: "bob: write:c/\n"}, user("show", "bob"))
	require.Equal(t, "USER   GRANTS      TOKENS\nalice  administer       0\nbob    write:c/         0\n", user("list").out)

	const odd = "read:\xff\"\n"
	require.Equal(t, result{out: `bob: "read:\xff\"\n", write:c/` + "\n"}, user("grant", "bob", odd))
	row = userRow{}
	require.NoError(t, json.Unmarshal([]byte(user("show", "bob", "-o", "json").out), &row))
	require.Equal(t, []string{"write:c/"}, row.Grants)
	require.Equal(t, [][]byte{[]byte(odd)}, row.GrantsBase64)
	require.Equal(t, result{out: "bob: write:c/\n"}, user("revoke", "bob", string(row.GrantsBase64[0])))

	require.Equal(t, result{}, user("remove", "bob"))
	require.Equal(t, cli.ExitNotFound, user("remove", "bob").code)
	require.Equal(t, cli.ExitNotFound, user("show", "bob").code)
	require.Equal(t, result{}, user("remove", "alice"), "plaintext connections have full access")
	require.JSONEq(t, "[]", user("list", "-o", "json").out)
}

// unquoted removes the quotes around grants with spaces.
func unquoted(r result) result {
	r.out = strings.ReplaceAll(r.out, `"`, "")
	return r
}

func TestUserUsageErrors(t *testing.T) {
	requireUsageErrors(t, []usageCase{
		{"user lisst", "did you mean list"},
		{"user add a/b", "a name has letters, digits"},
		{"user add bob reads:a", "valid grants are read:PREFIX, write:PREFIX and administer"},
		{"user grant bob", "wrong number of arguments (1); usage: viewline user grant NAME GRANT..."},
		{"user token bob --for -1h", "must be greater than 0"},
		{"user token bob --ttl -1h", "must be greater than 0"},
		{"user token bob --for 1h --revoke 00", "--for and --revoke cannot be used together"},
	})
}

func TestUnusableTokenIsAUsageError(t *testing.T) {
	for _, token := range []string{"nonsense", "vl_ann_5ec4e7"} {
		got := execute(t, "", "--token", token, "get", "x")
		require.Equal(t, cli.ExitUsage, got.code)
		require.Contains(t, got.err, "oken")
		require.NotContains(t, got.err, "--coordinators", "the addresses are not the cause")
	}
}

// userRow holds the fields of `user show -o json` that the tests read.
type userRow struct {
	Grants       []string
	GrantsBase64 [][]byte `json:"grants_base64"`
	Tokens       []struct {
		ID      string
		Expires *time.Time `json:"ends"`
	}
}
