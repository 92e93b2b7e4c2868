package shell

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/clustertest"
	"github.com/viewline/viewline/cmd/viewline/internal/cli"
)

// user types into a console and reads its screen.
type user struct {
	t    *testing.T
	keys *io.PipeWriter
	done chan error

	mu     sync.Mutex
	screen bytes.Buffer
}

func (u *user) Write(text []byte) (int, error) {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.screen.Write(text)
}

func (f fixture) console(t *testing.T, o options) *user {
	t.Helper()
	in, keys := io.Pipe()
	u := &user{t: t, keys: keys, done: make(chan error, 1)}
	a := &cli.App{Streams: cli.Streams{In: in, Out: u, Err: u, Network: f.streams.Network}, Coordinators: f.Endpoints(), Output: "table"}
	go func() {
		u.done <- withSession(t.Context(), a, o, func(s *session) error {
			return s.runConsole(t.Context(), o, func() (int, int, error) { return 200, 50, nil })
		})
	}()
	t.Cleanup(func() { keys.Close() })
	u.press("")
	return u
}

// press types keys, lets the console run for a second of virtual time, and returns the new output.
func (u *user) press(keys string) string {
	u.t.Helper()
	_, err := io.WriteString(u.keys, keys)
	require.NoError(u.t, err)
	time.Sleep(time.Second)
	u.mu.Lock()
	defer u.mu.Unlock()
	defer u.screen.Reset()
	return u.screen.String()
}

func (u *user) exit() string {
	u.t.Helper()
	screen := u.press("\x04")
	require.NoError(u.t, <-u.done)
	return screen
}

func TestConsoleTransactions(t *testing.T) {
	withCluster(t, cluster.BackendVR, func(t *testing.T, f fixture) {
		u := f.console(t, options{})
		require.Contains(t, u.press("begin\rget seat\rput seat mine\r"), "keys (txn)> ")
		require.Zero(t, f.shell(t, "put seat theirs").code)
		require.Contains(t, u.press("commit\r"), "type why")
		require.Regexp(t, `reason: another transaction changed .*\r\nshard: \d\r\nkey: seat\r\n`, u.press("why\r"))
		require.Contains(t, u.press("commit\r"), "commit without begin")
		u.press("begin\rput other 1\rnonsense\rput other 2\r")
		require.Contains(t, u.press("commit\r"), "a line of this transaction has failed")
		require.Contains(t, u.press("commit\r"), "COMMITTED")
		require.Contains(t, u.press("begin\rput seat mine\rnonsense\rstatus\r"), "a transaction is open")
		require.Contains(t, u.exit(), "the open transaction was aborted")
		require.Contains(t, f.shell(t, "get seat").out, "theirs")
	})
}

// Two keys or nodes change together between their reads.
func TestATransactionSeesOneState(t *testing.T) {
	for _, backend := range []string{cluster.BackendVR, cluster.BackendRaft} {
		withCluster(t, backend, func(t *testing.T, f fixture) {
			require.Zero(t, f.shell(t, "create /a v\ncreate /b v", "--tree", "t").code)
			for _, c := range []struct{ tree, write, first, second string }{
				{"", "put a %s\rput b %[1]s", "get a", "get b"},
				{"", "put a %s\rput b %[1]s", "get a", "scan b"},
				{"", "put a %s\rput b %[1]s", "scan a", "get b"},
				{"t", "set /a %s\rset /b %[1]s", "get /a", "get /b"},
			} {
				writer, reader := f.console(t, options{tree: c.tree}), f.console(t, options{tree: c.tree})
				write := "begin\r" + c.write + "\rcommit\r"
				require.Contains(t, writer.press(fmt.Sprintf(write, "before")), "COMMITTED")
				require.Contains(t, reader.press("begin\r"+c.first+"\r"), "before")
				require.Contains(t, writer.press(fmt.Sprintf(write, "after")), "COMMITTED")
				require.Contains(t, reader.press(c.second+"\r"), "before", c)
				require.Contains(t, reader.press("commit\r"), "type why")
				writer.exit()
				reader.exit()
			}
		})
	}
}

func TestConsoleInterrupts(t *testing.T) {
	withCluster(t, cluster.BackendVR, func(t *testing.T, f fixture) {
		u := f.console(t, options{})
		u.press("put typed 1")
		require.Equal(t, "^C\r\nkeys> ", u.press("\x03"))

		u.press("watch w\rput queued 1\r")
		require.Zero(t, f.shell(t, `put w1 "\x1b"`).code)
		require.Equal(t, `w1  "\x1b"`+"\r\n", u.press(""))
		require.Equal(t, "^C\r\nkeys> ", u.press("\x03"))

		require.Contains(t, u.press("put long "+strings.Repeat("x", typedCharactersMax)+"\r"), "was not run")
		require.Contains(t, u.press("put latin caf\xe9s\r"), "was not run")
		require.Contains(t, u.press("\x1b[200~status\r\x1b[201~"), "no transaction is open")
		require.Equal(t, "OID  VALUE\nw1   \"\\x1b\"\n", f.shell(t, `scan ""`).out)

		heal := clustertest.Unreachable(t, f.Cluster, 1)
		require.NotContains(t, u.press("scan w\r"), "keys> ")
		require.Contains(t, u.press("\x03"), "interrupted\r\n  the command had no effect\r\nkeys> ")
		heal()
		u.exit()

		u = f.console(t, options{tree: "t"})
		u.press("watch /a\r")
		require.Zero(t, f.shell(t, "create /a 1\ncreate /a/b 2\nset /a/b 3\nremove /a/b", "--tree", "t").code)
		require.Equal(t, "created /a \"1\"\r\ncreated /a/b \"2\"\r\nchanged /a/b \"3\"\r\nremoved /a/b\r\n", u.press(""))
		require.Equal(t, "^C\r\ntree t> ", u.press("\x03"))
		u.exit()
	})
}

func TestConsoleEditing(t *testing.T) {
	withCluster(t, cluster.BackendVR, func(t *testing.T, f fixture) {
		o := options{historyFile: filepath.Join(t.TempDir(), "history")}
		u := f.console(t, o)
		u.press("put pasted\t\"a\tb\"\r\n put secret 1\r\n")
		u.press("ge\t")
		u.press("pa\t")
		require.Contains(t, u.press("\r"), `"a\tb"`)
		u.exit()
		require.Equal(t, "put pasted\t\"a\tb\"\nget pasted \n", readFile(t, o.historyFile))

		u = f.console(t, o)
		require.Contains(t, u.press("\x1b[A\r"), `"a\tb"`)
		u.exit()
	})
}

func TestCompletion(t *testing.T) {
	withCluster(t, cluster.BackendVR, func(t *testing.T, f fixture) {
		require.Zero(t, f.shell(t, "put user/ann 1\nput user/bob 1\nput \"x\\x1b y\" 1\nput é 1\nput è 1").code)
		require.Zero(t, f.shell(t, "create /db 1\ncreate /db/a 1\ncreate /db/main 1\ncreate /db/mail 1\ncreate /db/z 1", "--tree", cli.DefaultTree).code)
		a := &cli.App{Streams: f.streams, Coordinators: f.Endpoints()}
		require.NoError(t, withSession(t.Context(), a, options{}, func(s *session) error {
			for _, c := range []struct {
				tree                bool
				head, want, choices string
			}{
				{false, "be", "begin ", ""},
				{false, "a", "a", "add  append  abort"},
				{false, "get u", "get user/", ""},
				{false, "get user/", "get user/", "user/ann  user/bob"},
				{false, "get x", `get "x\x1b y" `, ""},
				{false, "put k u", "put k u", ""},
				{true, "list ", "list /db", ""},
				{true, "get /db/m", "get /db/mai", ""},
				{true, "rename /db/a /db/z", "rename /db/a /db/z", ""},
				{true, "rename /db/a /db/mai", "rename /db/a /db/mai", "/db/mail  /db/main"},
				{true, "get /none/", "get /none/", ""},
			} {
				got, choices := s.complete(t.Context(), mode{tree: c.tree}, c.head)
				require.Equal(t, []string{c.want, c.choices}, []string{got, choices})
			}

			// A truncated list of keys says nothing about the common prefix of all keys.
			require.NoError(t, s.clerk.Update(t.Context(), func(tx *clerk.Txn) error {
				for i := range choicesMax + 1 {
					require.NoError(t, tx.Put(fmt.Sprint("many/a", i), nil))
				}
				return tx.Put("many/b", nil)
			}))
			got, choices := s.complete(t.Context(), mode{}, "get many/")
			require.Equal(t, "get many/", got)
			require.True(t, strings.HasSuffix(choices, "  ..."), choices)
			return nil
		}))
	})
	require.Empty(t, commonPrefix([]string{"é", "è"}))
}

func TestHistoryFile(t *testing.T) {
	var text strings.Builder
	for i := range 2 * historyLinesMax {
		fmt.Fprintf(&text, "put %d %s\n", i, strings.Repeat("x", 600))
	}
	file := writeFile(t, "history", text.String()+"get a\nget \x1b[2J\n")
	h := openHistory(file, io.Discard)
	require.Equal(t, "get a", h.At(0))
	require.Equal(t, historyLinesMax, strings.Count(readFile(t, file), "\n"))

	var warnings bytes.Buffer
	h = openHistory(filepath.Join(t.TempDir(), "missing", "history"), &warnings)
	h.record("get a")
	h.record("get b")
	require.Equal(t, 2, h.Len())
	require.Equal(t, 1, strings.Count(warnings.String(), "the history is not saved"))
}

func TestDefaultHistoryNeedsNoWritableHome(t *testing.T) {
	occupied := t.TempDir()
	require.NoError(t, os.Mkdir(filepath.Join(occupied, filepath.Base(defaultHistoryFile)), 0o700))
	for home, warns := range map[string]bool{"": false, filepath.Join(occupied, "missing"): false, occupied: true} {
		t.Setenv("HOME", home)
		t.Setenv("USERPROFILE", home)
		var warnings bytes.Buffer
		h := openHistory(defaultHistoryFile, &warnings)
		h.record("get a")
		require.Equal(t, "get a", h.At(0))
		require.Equal(t, warns, warnings.Len() > 0, home)
	}
}

func TestTypeAheadIsBounded(t *testing.T) {
	k := &keyboard{}
	require.False(t, k.receive(make([]byte, typeAheadBytesMax+1), nil))
	_, err := k.read(t.Context(), make([]byte, 1))
	require.ErrorContains(t, err, "16 MiB")
}
