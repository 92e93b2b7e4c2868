package main

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/clustertest"
	"github.com/viewline/viewline/cmd/viewline/internal/cli"
	"github.com/viewline/viewline/internal/admin/backup/bulk"
	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/txn"
)

func TestExportAndImportUsage(t *testing.T) {
	requireUsageErrors(t, []usageCase{
		{"export a.xlsx", `unknown format "xlsx"`},
		{"export /does/not/exist.csv", "cannot create /does/not/exist.csv"},
		{"export . --format csv", "is a directory"},
		{"import /does/not/exist", "no such file"},
		{"import . --dry-run", "is a directory"},
		{"import - --cells raw", "must be auto, export or literal"},
		{"delete --prefix a b", "only one prefix"},
		{"export - --at yesterday", `invalid --at "yesterday": must be a time`},
		{"export - --at 1 --age 1s", "cannot be used together"},
		{"delete a --dry-run", "--dry-run requires --prefix"},
		{"delete a --all", "--all requires --prefix"},
	})
}

func TestExportAndImport(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, cluster.Options{Coordinators: 1, Shards: testutil.Size(4, 32), Replicas: 1})
		t.Setenv("VIEWLINE_COORDINATORS", strings.Join(c.Endpoints(), ","))
		testutil.Step(t, "round trip", testExportRoundTrip)
		testutil.Step(t, "last record wins", testLastRecordWins)
		testutil.Step(t, "earlier snapshot", testExportOfDeletedKeys)
		testutil.Step(t, "existing file", testExportToAnExistingFile)
		testutil.Step(t, "invalid record", testImportInvalidRecord)
		testutil.Step(t, "interrupted import", testInterruptedImport)
		testutil.Step(t, "interrupted export", testInterruptedExport)
		testutil.Step(t, "unavailable shard", func(t *testing.T) { testDumpUnavailable(t, c) })
	})
}

// succeed runs a command that must succeed, and returns its output.
func succeed(t *testing.T, input string, arguments ...string) string {
	t.Helper()
	got := execute(t, input, arguments...)
	require.Equal(t, cli.ExitOK, got.code, got.err)
	return got.out
}

func testExportRoundTrip(t *testing.T) {
	succeed(t, strings.Repeat("v", txn.ValueBytesMax), "put", "r/"+strings.Repeat("k", txn.OIDBytesMax-2), "-")
	succeed(t, "\x00\r\n", "put", "r/\xff", "-", "--for", "1h")
	succeed(t, "", "put", "r/formula", "=1+1")
	succeed(t, "", "put", "outside", "")
	want := succeed(t, "", "export", "-")
	require.Equal(t, 4, strings.Count(want, "\n"))
	require.Contains(t, want, `{"key":{"base64":"ci//"},"value":"\u0000\r\n","expires":"`)
	for _, name := range []string{"keys.jsonl", "keys.csv"} {
		file := filepath.Join(t.TempDir(), name)
		require.Contains(t, succeed(t, "", "export", file, "--prefix", "r/"), "exported 3 keys")
		require.Equal(t, "deleted 3 keys\n", succeed(t, "", "delete", "--prefix", "r/"))
		require.Contains(t, succeed(t, "", "import", file, "--dry-run"), "checked 3 records")
		require.Equal(t, "1\n", succeed(t, "", "scan", "", "--count"))
		require.Contains(t, succeed(t, "", "import", file), "imported 3 records")
		require.True(t, want == succeed(t, "", "export", "-"), "the exports are equal")
	}
	require.Equal(t, cli.ExitUsage, execute(t, "", "delete", "--prefix", "").code)
	require.JSONEq(t, `{"deleted":4}`, succeed(t, "", "delete", "--prefix", "", "--all", "-o", "json"))
}

func testLastRecordWins(t *testing.T) {
	var file strings.Builder
	file.WriteString("key,value,expires\nd/gone,1,\n")
	for i := range 5000 { // several batches for the shard of d/same, and exactly one for delete
		fmt.Fprintf(&file, "d/same,%d,\nd/%d,,\n", i, i%999)
	}
	file.WriteString("d/gone,2,1999-01-01T00:00:00Z\n")
	require.Contains(t, succeed(t, file.String(), "import", "-"), "1 had already expired")
	require.Equal(t, "4999\n", succeed(t, "", "get", "d/same"))
	require.JSONEq(t, `{"count":1000}`, succeed(t, "", "scan", "d/", "--count", "-o", "json"))
	require.Equal(t, "7\n", succeed(t, "", "scan", "d/", "--count", "--limit", "7"))
	require.JSONEq(t, `{"deleted":1000,"dry_run":true}`,
		succeed(t, "", "delete", "--prefix", "d/", "--dry-run", "-ojson"))
	succeed(t, "", "put", "d/z", "")
	require.Equal(t, `would delete 1001 keys, from "d/0" to "d/z"`+"\n",
		succeed(t, "", "delete", "--prefix", "d/", "--dry-run"))
	require.Equal(t, "deleted 1001 keys\n", succeed(t, "", "delete", "--prefix", "d/"))
}

// deletePrefix runs delete --prefix, and returns the timestamp that it prints.
func deletePrefix(t *testing.T, arguments ...string) string {
	t.Helper()
	got := execute(t, "", append([]string{"delete", "--prefix"}, arguments...)...)
	require.Equal(t, cli.ExitOK, got.code, got.err)
	return regexp.MustCompile(`\d{15,}`).FindString(got.err)
}

func testExportOfDeletedKeys(t *testing.T) {
	succeed(t, strings.Repeat("v", 300<<10), "put", "h/1", "-") // it fills a record of the copy
	succeed(t, "", "put", "h/2", "2", "--for", "1h")
	want := succeed(t, "", "export", "-", "--prefix", "h/")
	clock := time.Now().In(time.FixedZone("", 3600)).Format(time.RFC3339Nano)
	time.Sleep(time.Second)
	timestamp := deletePrefix(t, "h/")
	for _, flag := range []string{"--age=1s", "--at=" + clock, "--at=" + timestamp} {
		require.True(t, want == succeed(t, "", "export", "-", "--prefix", "h/", flag), flag)
		require.Equal(t, "2\n", succeed(t, "", "get", "h/2", flag))
		require.Equal(t, "2\n", succeed(t, "", "scan", "h/", "--count", flag))
	}
	t.Setenv("VIEWLINE_AT", timestamp)
	require.Equal(t, cli.ExitNotFound, execute(t, "", "get", "h/2").code)
	require.Empty(t, succeed(t, "", "export", "-", "--prefix", "h/"))
	require.NoError(t, os.Unsetenv("VIEWLINE_AT"))

	file := filepath.Join(t.TempDir(), "old.jsonl")
	require.Equal(t, cli.ExitRefused, execute(t, "", "export", file, "--age", "48h").code)
	require.Equal(t, cli.ExitUsage, execute(t, "", "export", file, "--at", "9999-01-01T00:00:00Z").code)
	require.NoFileExists(t, file)
}

func TestLastRecordWinsDuringAMove(t *testing.T) {
	for _, backend := range []string{cluster.BackendVR, cluster.BackendRaft} {
		testutil.RunVirtual(t, backend, func(t *testing.T) {
			c := startCluster(t, cluster.Options{Coordinators: 1, Shards: 2, Replicas: 1, Backend: backend})
			t.Setenv("VIEWLINE_COORDINATORS", strings.Join(c.Endpoints(), ","))
			succeed(t, "", "upgrade", "--moves")
			connected := clustertest.Clerk(t, c)
			target := 3 - connected.ShardOf("k")
			writer := bulk.NewWriter(t.Context(), connected, 0)
			require.NoError(t, writer.Put("k", []byte("old"), 0))
			succeed(t, "", "shard", "move", "--slots", "0-1023", "--to", fmt.Sprint(target))
			time.Sleep(time.Second)
			require.Equal(t, target, connected.ShardOf("k"))
			require.NoError(t, writer.Put("k", []byte("new"), 0))
			require.NoError(t, writer.Put("large", make([]byte, bulk.BatchBytes), 0)) // it sends the target's batch
			time.Sleep(time.Second)
			require.NoError(t, writer.Close())
			require.Equal(t, "new\n", succeed(t, "", "get", "k"))
		})
	}
}

// A file descriptor is appended to, and a replaced file keeps its mode.
func testExportToAnExistingFile(t *testing.T) {
	const record = `{"key":"f/1","value":"1"}` + "\n"
	succeed(t, record, "import", "-")
	file, err := os.Create(filepath.Join(t.TempDir(), "log"))
	require.NoError(t, err)
	defer func() { require.NoError(t, file.Close()) }()
	_, err = file.WriteString("earlier\n")
	require.NoError(t, err)
	require.NoError(t, file.Chmod(0o640))
	for _, c := range [][2]string{{fmt.Sprint("/dev/fd/", file.Fd()), "earlier\n" + record}, {file.Name(), record}} {
		succeed(t, "", "export", c[0], "--prefix", "f/")
		text, err := os.ReadFile(file.Name())
		require.NoError(t, err)
		require.Equal(t, c[1], string(text))
	}
	info, err := os.Stat(file.Name())
	require.NoError(t, err)
	require.Equal(t, os.FileMode(0o640), info.Mode())
	succeed(t, "", "delete", "f/1")
}

func testImportInvalidRecord(t *testing.T) {
	got := execute(t, "key,value,Notes\ne/1,1,x\ne/2,2\ne/3\ne/4,4\n", "import", "-")
	require.Equal(t, cli.ExitUsage, got.code)
	require.Contains(t, got.err, "standard input, line 4: ")
	require.Contains(t, got.err, `ignored the columns ["notes"]`)
	require.Contains(t, got.err, "the records before it were imported (2), and no others")
	require.Equal(t, "OID\ne/1\ne/2\n", succeed(t, "", "scan", "e/", "--keys-only"))
}

// interruptAfter runs a command, and interrupts it after a delay.
func interruptAfter(t *testing.T, delay time.Duration, input io.Reader, arguments ...string) result {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	time.AfterFunc(delay, cancel)
	var out, errs bytes.Buffer
	code := run(ctx, arguments, cli.Streams{In: input, Out: &out, Err: &errs, Network: network})
	require.Equal(t, cli.ExitInterrupted, code, errs.String())
	return result{code, out.String(), errs.String()}
}

func testInterruptedImport(t *testing.T) {
	input, writer := io.Pipe()
	defer writer.Close()
	go func() {
		io.WriteString(writer, "key,value\ni/1,1\n")
		time.Sleep(1500 * time.Millisecond)
		io.WriteString(writer, "i/2,2\ni/3,trunc")
	}()
	require.Contains(t, interruptAfter(t, 2*time.Second, input, "import", "-").err, "the first 2 records were imported (the last on line 3)")
	require.Equal(t, "2\n", succeed(t, "", "scan", "i/", "--count"))
}

func testInterruptedExport(t *testing.T) {
	const beforeResolved = 10 * time.Millisecond // an export waits at least 20 ms for its snapshot
	file := filepath.Join(t.TempDir(), "old.csv")
	require.NoError(t, os.WriteFile(file, []byte("old"), 0o600))
	interruptAfter(t, beforeResolved, nil, "export", file)
	entries, err := os.ReadDir(filepath.Dir(file))
	require.NoError(t, err)
	require.Len(t, entries, 1)
	content, err := os.ReadFile(file)
	require.NoError(t, err)
	require.Equal(t, "old", string(content))
	for _, format := range []string{"csv", "jsonl"} {
		partial := interruptAfter(t, beforeResolved, nil, "export", "-", "--format", format).out
		require.Equal(t, cli.ExitUsage, execute(t, partial, "import", "-", "--dry-run").code)
	}
}

func testDumpUnavailable(t *testing.T, c *cluster.Cluster) {
	shard := clustertest.Clerk(t, c).ShardOf("u")
	heal := clustertest.Unreachable(t, c, shard)
	got := execute(t, "key,value\nu,1\n", "import", "-", "--timeout", "1s")
	require.Contains(t, []int{cli.ExitUnavailable, cli.ExitUnknown}, got.code, got.err)
	require.Contains(t, got.err, "some records may have been imported")
	require.Equal(t, cli.ExitUnavailable, execute(t, "", "export", "-", "--timeout", "1s").code)
	require.Equal(t, cli.ExitUnavailable, execute(t, "", "delete", "--prefix", "u", "--timeout", "1s").code)
	heal()
	succeed(t, "key,value\nu,1\n", "import", "-")
	require.Equal(t, "1\n", succeed(t, "", "get", "u"))
}
