package cli

import (
	"bytes"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/admin/backup/listing"
	"github.com/viewline/viewline/internal/parts/access/certs"
	"github.com/viewline/viewline/internal/parts/access/grants"
)

func TestFlagsOverrideTheEnvironment(t *testing.T) {
	flags := pflag.NewFlagSet("test", pflag.ContinueOnError)
	both := flags.String("log-level", "info", "")
	variable := flags.Int("rounds", 1, "")
	neither := flags.String("listen", "standard", "")
	require.NoError(t, flags.Parse([]string{"--log-level", "warn"}))
	lookup := func(name string) string {
		return map[string]string{"VIEWLINE_LOG_LEVEL": "debug", "VIEWLINE_ROUNDS": "3"}[name]
	}
	require.NoError(t, setFromEnvironment(flags, lookup))
	require.Equal(t, []any{"warn", 3, "standard"}, []any{*both, *variable, *neither})
	flags.Int("accounts", 1, "")
	err := setFromEnvironment(flags, func(string) string { return "many" })
	code, _ := Classify(err, "viewline")
	require.Equal(t, ExitUsage, code)
}

func TestWarnsOfAnExpiringCertificate(t *testing.T) {
	const someCluster = "00112233445566778899aabbccddeeff"
	directory := t.TempDir()
	authority, err := certs.NewAuthority(someCluster)
	require.NoError(t, err)
	require.NoError(t, authority.Issue(directory, certs.Names{Cluster: someCluster, User: "ann"}, false))
	for left, warned := range map[time.Duration]bool{400 * 24 * time.Hour: true, 300 * 24 * time.Hour: false} {
		var errs bytes.Buffer
		a := &App{Streams: Streams{Err: &errs}, Identity: directory}
		require.NoError(t, a.loadIdentity(left))
		require.Equal(t, warned, strings.Contains(errs.String(), "renew it with: viewline cert"), errs.String())
	}
}

func TestGrantPrefixLimitCountsDecodedBytes(t *testing.T) {
	grant := func(bytes int) string { return `read:"` + strings.Repeat(`\xff`, bytes) + `"` }
	_, err := TextKeys.ParseGrant(grant(grants.PrefixBytesMax))
	require.NoError(t, err)
	_, err = TextKeys.ParseGrant(grant(grants.PrefixBytesMax + 1))
	require.ErrorIs(t, err, grants.ErrGrant)
}

func TestFormatting(t *testing.T) {
	for oid, want := range map[string]string{"a/b": "a/b", "é": "é", "a b": `"a b"`, "a\nb": `"a\nb"`, "\x1b[31m": `"\x1b[31m"`, `"`: `"\""`, "#": `"#"`, "\xff": `"\xff"`} {
		require.Equal(t, want, quoteIfNeeded(oid))
	}
	for bytes, want := range map[int64]string{0: "0 bytes", 999: "999 bytes", 1500: "1.5 kB", 127_600_000: "127.6 MB", 3_000_000_000: "3.0 GB"} {
		require.Equal(t, want, FormatBytes(bytes))
	}
	var bar bytes.Buffer
	Progress{&bar}.ShowTree(listing.Report{Directories: 3, Files: 12}, 20)
	require.Equal(t, "\r\x1b[K[======================        ]  75 %  3 directories, 12 files", bar.String())
}

// TestNotice checks that a notice appears only after noticeDelay, and is erased before other output.
func TestNotice(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var written bytes.Buffer
		shown := &lockedBuffer{}
		n := &Notice{to: Progress{shown}}
		out := &outputWriter{Writer: io.MultiWriter(&written, shown), notice: n}
		n.Start("waiting for one")
		time.Sleep(noticeDelay / 2)
		n.Start("waiting for another")
		time.Sleep(noticeDelay / 2)
		synctest.Wait()
		require.Empty(t, shown.String(), "neither took long")
		time.Sleep(noticeDelay)
		synctest.Wait()
		require.Equal(t, "\r\x1b[Kwaiting for another; press Ctrl-C to cancel", shown.String())
		_, err := out.Write([]byte("result"))
		require.NoError(t, err)
		require.Equal(t, "\r\x1b[Kwaiting for another; press Ctrl-C to cancel\r\x1b[Kresult", shown.String())
		n.Stop()
		require.Equal(t, "result", written.String())
	})
}

// lockedBuffer is a buffer that a timer's goroutine may write to.
type lockedBuffer struct {
	mu   sync.Mutex
	text bytes.Buffer
}

func (b *lockedBuffer) Write(text []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.text.Write(text)
}

func (b *lockedBuffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.text.String()
}

func TestCommandLineOnlyFlagsIgnoreTheEnvironment(t *testing.T) {
	flags := pflag.NewFlagSet("delete", pflag.ContinueOnError)
	prefix := flags.Bool("prefix", false, "")
	CommandLineOnly(flags, "prefix")
	require.NoError(t, setFromEnvironment(flags, func(string) string { return "true" }))
	require.False(t, *prefix)
}

func TestALongCellWidensNoOtherRow(t *testing.T) {
	var out strings.Builder
	var app App
	app.Out = &out
	long := strings.Repeat("x", alignedBytesMax+1)
	rows := [][]any{{"a", "b" + longCellMarker}, {long, long}, {"c", "d"}}
	require.NoError(t, app.WriteTable([]string{"key", "value"}, rows))
	require.Equal(t, "KEY  VALUE\na    b"+longCellMarker+"\n"+long+"    "+long+"\nc    d\n", out.String())
}

func TestAChildGetsTheFlagsOfTheConnection(t *testing.T) {
	t.Chdir(t.TempDir())
	directory, err := os.Getwd()
	require.NoError(t, err)
	var got []string
	line := strings.Fields("--coordinators a:1,b:1 --identity tls --token secret --insecure --timeout 1s")
	require.Equal(t, ExitOK, Run(t.Context(), line, Streams{}, func(a *App) *cobra.Command {
		return &cobra.Command{RunE: func(cmd *cobra.Command, _ []string) (err error) {
			got, err = a.ConnectionVariables(cmd.Flags())
			return err
		}}
	}))
	require.ElementsMatch(t, []string{
		"VIEWLINE_COORDINATORS=a:1,b:1", "VIEWLINE_IDENTITY=" + filepath.Join(directory, "tls"),
		"VIEWLINE_TOKEN=secret", "VIEWLINE_INSECURE=true", "VIEWLINE_KEY_FORMAT=raw",
	}, got)
}
