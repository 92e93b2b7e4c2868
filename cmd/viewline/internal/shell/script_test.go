package shell

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/spf13/cobra"
	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/clustertest"
	"github.com/viewline/viewline/cmd/viewline/internal/cli"
	"github.com/viewline/viewline/internal/testing/memnet"
	"github.com/viewline/viewline/txn"
)

// fixture is a cluster in virtual time.
type fixture struct {
	*cluster.Cluster
	streams cli.Streams // only Network is set
}

func withCluster(t *testing.T, backend string, test func(*testing.T, fixture)) {
	t.Helper()
	network := memnet.NewHybrid()
	synctest.Test(t, func(t *testing.T) {
		c := clustertest.Start(t, cluster.Options{Coordinators: 1, Shards: 2, Replicas: 1, Backend: backend, Network: network})
		test(t, fixture{c, cli.Streams{Network: network}})
	})
}

type result struct {
	code     int
	out, err string
}

// shell runs `viewline shell`. The zero fixture has no cluster to connect to.
func (f fixture) shell(t *testing.T, input string, arguments ...string) result {
	t.Helper()
	coordinators := "invalid"
	if f.Cluster != nil {
		coordinators = strings.Join(f.Endpoints(), ",")
	}
	var out, errs bytes.Buffer
	f.streams.In, f.streams.Out, f.streams.Err = strings.NewReader(input), &out, &errs
	code := cli.Run(t.Context(), append([]string{"shell", "--coordinators", coordinators}, arguments...), f.streams, func(a *cli.App) *cobra.Command {
		root := &cobra.Command{Use: "viewline"}
		root.AddGroup(&cobra.Group{ID: "use"})
		root.AddCommand(Command(a))
		return root
	})
	return result{code, out.String(), errs.String()}
}

func readFile(t *testing.T, path string) string {
	t.Helper()
	data, err := os.ReadFile(path)
	require.NoError(t, err)
	return string(data)
}

func writeFile(t *testing.T, name, text string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), name)
	require.NoError(t, os.WriteFile(path, []byte(text), 0o600))
	return path
}

func TestGoldenScripts(t *testing.T) {
	for _, backend := range []string{cluster.BackendVR, cluster.BackendRaft} {
		t.Run(backend, func(t *testing.T) {
			withCluster(t, backend, func(t *testing.T, f fixture) {
				require.Equal(t, result{out: readFile(t, "testdata/tree.out")}, f.shell(t, "", "testdata/tree.tst"))
				require.Equal(t, result{out: readFile(t, "testdata/keys.out")}, f.shell(t, "", "testdata/keys.txt"))
			})
		})
	}
}

func TestScriptErrorsAreFoundBeforeConnecting(t *testing.T) {
	for _, c := range []struct{ name, text, want string }{
		{"a.tst", "create /a 1\n\ncraete /b 2\n", `a.tst:3: unknown command "craete"`},
		{"a.tst", "create /a\n", "a.tst:1: wrong number of arguments (1); usage: create PATH VALUE"},
		{"a.tst", "create /a 'b c'\n", "use double quotes"},
		{"a.tst", "put a 1\n", "it applies to keys"},
		{"a.txt", "list /\n", "it needs --tree NAME"},
		{"a.txt", "put a \"b\n", "a.txt:1: invalid quoted string"},
		{"a.txt", "add a\n", "wrong number of arguments (1); usage: add KEY NUMBER [LOWER [UPPER]]"},
		{"a.txt", "add a b\n", `a.txt:1: "b" is not an integer`},
		{"a.txt", "g\x00e\x00t\x00", "save the script as UTF-8"},
		{"a.txt", "get a\nbegin\nput a 1\n", "a.txt:2: begin without commit or abort"},
		{"a.txt", "begin\nbegin\n", "a.txt:2: begin is not allowed in a transaction"},
		{"a.txt", "begin\nwatch a\n", "a.txt:2: watch is not allowed in a transaction"},
		{"a.txt", "begin\nexit\ncommit\n", "a.txt:2: exit in a transaction"},
		{"a.txt", "commit\n", "a.txt:1: commit without begin"},
		{"a.txt", strings.Repeat("\n", inputLinesMax), "more than 1000000 lines"},
	} {
		got := fixture{}.shell(t, "", "testdata/keys.txt", writeFile(t, c.name, c.text))
		require.Equal(t, cli.ExitUsage, got.code, got.err)
		require.Contains(t, got.err, c.want)
		require.Contains(t, got.err, "nothing was run")
	}
}

func TestLimitsAreCheckedBeforeConnecting(t *testing.T) {
	large := strings.Repeat("v", txn.ValueBytesMax)
	transaction := func(lines int, format string) string {
		var text strings.Builder
		for i := range lines {
			fmt.Fprintf(&text, format, i)
		}
		return "begin\n" + text.String() + "commit\n"
	}
	for _, c := range []struct{ name, text, want string }{
		{"a.txt", "put first 1\nput \"\" 2\n", "a.txt:2: "},
		{"a.txt", "append a v" + large, "a.txt:1: "},
		{"a.txt", "watch " + large, "a.txt:1: "},
		{"a.tst", "create /a " + large, "a.tst:1: "},
		{"a.txt", transaction(txn.TxnKeysMax+1, "get %d\n"), "a.txt:50002: "},
		{"a.txt", transaction(16, "put %d "+large+"\n"), "a.txt:17: "},
	} {
		got := fixture{}.shell(t, "", writeFile(t, c.name, c.text))
		require.Equal(t, cli.ExitRefused, got.code, got.err)
		require.Contains(t, got.err, c.want)
		require.Contains(t, got.err, "nothing was run")
	}
}

func TestRejectedWriteBlocksTheCommit(t *testing.T) {
	withCluster(t, cluster.BackendVR, func(t *testing.T, f fixture) {
		const move = "begin\ncreate /archive/old v\nremove /old\ncommit\n"
		got := f.shell(t, "create /old v\n"+move+"remove /old\n", "--tree", "t")
		require.Equal(t, cli.ExitAborted, got.code, got.out)
		require.Equal(t, "CREATED\nNO PARENT\nREMOVED\n", got.out)
		require.Contains(t, got.err, "stdin:5: the transaction was aborted, because the write at stdin:3 was refused")

		u := f.console(t, options{tree: "t"})
		require.Contains(t, u.press(strings.ReplaceAll(move, "\n", "\r")), "a line of this transaction has failed")
		u.exit()

		got = f.shell(t, "begin\nset /none v\nabort\nbegin\nget /none\nget /old\ncommit\n", "--tree", "t")
		require.Equal(t, result{out: "KEY NOT FOUND\nABORTED\nKEY NOT FOUND\nv\nCOMMITTED\n"}, got)
	})
}

func TestARefusedWriteStopsAScriptThatIsNoTest(t *testing.T) {
	withCluster(t, cluster.BackendVR, func(t *testing.T, f fixture) {
		for write, word := range map[string]string{
			"create /a/b v": "NO PARENT", "set /a v": "KEY NOT FOUND", "remove /a": "KEY NOT FOUND",
			"rename /a /b": "KEY NOT FOUND", "create a v": "MALFORMED KEY",
		} {
			text, whole := write+"\necho later\n", result{out: word + "\nlater \n"}
			got := f.shell(t, text, "--tree", "t")
			require.Equal(t, result{cli.ExitRefused, word + "\n", got.err}, got)
			require.Contains(t, got.err, "stdin:1: ")
			require.Equal(t, whole, f.shell(t, "", writeFile(t, "a.tst", text)))
			require.Equal(t, whole, f.shell(t, text, "--tree", "t", "--expect", writeFile(t, "out", whole.out)))
		}
	})
}

func TestADeepPathNamesTheLimit(t *testing.T) {
	withCluster(t, cluster.BackendVR, func(t *testing.T, f fixture) {
		for _, format := range []string{"get %s", "create %s v"} {
			got := f.shell(t, fmt.Sprintf(format, strings.Repeat("/a", 61)), "--tree", "t")
			require.Equal(t, "MALFORMED KEY\n", got.out)
			require.Contains(t, got.err, "depth of a path is 61, the limit is 60")
		}
	})
}

func TestScripts(t *testing.T) {
	withCluster(t, cluster.BackendVR, func(t *testing.T, f fixture) {
		windows := func(path string) string {
			return writeFile(t, strings.ToUpper(filepath.Base(path)), "\ufeff"+strings.ReplaceAll(readFile(t, path), "\n", "\r\n"))
		}
		got := f.shell(t, "", windows("testdata/tree.tst"), "--expect", windows("testdata/tree.out"))
		require.Equal(t, result{out: readFile(t, "testdata/tree.out")}, got)

		got = f.shell(t, "put n x\nadd n 1\nput after 1\n")
		require.Equal(t, cli.ExitRefused, got.code)
		require.Contains(t, got.err, "stdin:2: ")
		require.Contains(t, f.shell(t, "get after").out, "(not found)")

		got = f.shell(t, `put ("a", "b") 1`+"\n"+`scan ("a")`+"\necho (", "--key-format", "text")
		require.Equal(t, result{out: "OID        VALUE\n(\"a\",\"b\")  \"1\"\n( \n"}, got)

		got = f.shell(t, `create /c "\u009b"`+"\nget /c", "--tree", "json", "-o", "json")
		require.NotContains(t, got.out, "\u009b")
		require.JSONEq(t, `[{"message":"CREATED"}, {"path":"/c","revision":1,"value":"\u009b","value_base64":"wps="}]`,
			"["+strings.Replace(got.out, "}", "},", 1)+"]")

		for expected, want := range map[string]string{
			"a\nb\n\n":  "",
			"a\nc\nd\n": `want:2: expected "c", but stdin:3 printed "b"`,
			"a\n":       `want:2: expected no more output, but stdin:3 printed "b"`,
			"a\nb\nc":   `want:3: expected "c", but the output ended`,
		} {
			got = f.shell(t, "echo a\n\necho b\n", "--expect", writeFile(t, "want", expected))
			if want == "" {
				require.Equal(t, result{out: "a \nb \n"}, got)
				continue
			}
			require.Equal(t, cli.ExitVerification, got.code)
			require.Contains(t, got.err, want)
		}
	})
}
