//go:build e2e && unix

package main

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/clustertest"
	"github.com/viewline/viewline/cmd/viewline/internal/cli"
	"github.com/viewline/viewline/internal/base/text/keytext"
	"github.com/viewline/viewline/internal/testing/testutil"
)

// paste lets a shell parse a command line, and runs the arguments that it would pass to viewline.
func paste(t *testing.T, line string) result {
	t.Helper()
	shell := exec.CommandContext(t.Context(), "sh", "-c", `viewline() { printf '%s\0' "$@"; }; `+line)
	shell.Dir = t.TempDir()
	out, err := shell.Output()
	require.NoError(t, err, line)
	return execute(t, "", strings.Split(strings.TrimSuffix(string(out), "\x00"), "\x00")...)
}

func TestSuggestedCommandsWorkInAShell(t *testing.T) {
	directory := t.TempDir()
	c := clustertest.Start(t, cluster.Options{Directory: directory, Coordinators: 1, Shards: 1, Replicas: 1, TLS: true})
	t.Setenv("VIEWLINE_COORDINATORS", strings.Join(c.Endpoints(), ","))
	t.Setenv("VIEWLINE_IDENTITY", c.Identity())
	lines := [][]string{{"put", `("tenant","acme",1)`, "v"}, {"scan", `("order")`}, {"scan", `"\x02order\x00"`}}
	for _, key := range []string{"a b/1", "it's $HOME/1", "`echo x`!/1", `a\x00/1`, "(1)", "*;", "-x", "é\n", "\xff\x00", strings.Repeat("\xfe", 4096)} {
		lines = append(lines, []string{"put", keytext.Format(key), "v"})
	}
	as := func(user int, line ...string) result {
		return execute(t, "", append(line, "--key-format=text", "--identity", filepath.Join(directory, fmt.Sprint("user", user)))...)
	}
	for i, line := range lines {
		user := fmt.Sprint("user", i)
		require.Equal(t, cli.ExitOK, execute(t, "", "cert", "user", user, "--authority", filepath.Join(directory, "authority"), "--out", filepath.Join(directory, user)).code)
		denied := as(i, line...)
		require.Equal(t, cli.ExitRefused, denied.code, denied.err)
		suggested := regexp.MustCompile(`\((viewline user .*)\)\n`).FindStringSubmatch(denied.err)
		require.NotNil(t, suggested, denied.err)
		got := paste(t, suggested[1])
		require.Equal(t, cli.ExitOK, got.code, got.err)
		require.Empty(t, got.err)
	}
	for i, line := range lines {
		testutil.Within(t, func() bool { return as(i, line...).code == cli.ExitOK }, time.Minute, 100*time.Millisecond, "%.100q", line)
	}
	for _, other := range []string{`("tenant","acme2",1)`, `("tenant","acme\x00x",1)`, `("tenant")`} {
		require.Equal(t, cli.ExitRefused, as(0, "get", other).code, other)
	}

	_, suggested, _ := strings.Cut(execute(t, "", "put", "--key-format", "text", `("$n")`, "-x").err, "must follow --: ")
	require.Equal(t, result{}, paste(t, strings.Split(suggested, "\n")[0]))
	require.Equal(t, result{out: "-x\n"}, execute(t, "", "get", "--key-format=text", `("$n")`))
}
