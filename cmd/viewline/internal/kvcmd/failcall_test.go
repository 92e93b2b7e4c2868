package kvcmd

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cmd/viewline/internal/cli"
	"github.com/viewline/viewline/internal/testing/failcall"
	"github.com/viewline/viewline/internal/testing/testutil"
)

func contents(t *testing.T, c *clerk.Clerk) map[string]string {
	found := map[string]string{}
	require.NoError(t, c.View(t.Context(), func(s *clerk.Snapshot) error {
		for object, err := range s.Scan(t.Context(), clerk.Range{}, clerk.ScanOptions{}) {
			require.NoError(t, err)
			found[object.OID] = string(object.Value)
		}
		return nil
	}))
	return found
}

// slowReader returns one part for each read. The pause before the last one makes an import flush.
type slowReader struct{ parts []string }

func (r *slowReader) Read(p []byte) (int, error) {
	if len(r.parts) == 0 {
		return 0, io.EOF
	}
	if len(r.parts) == 1 {
		time.Sleep(importFlushInterval)
	}
	n := copy(p, r.parts[0])
	r.parts = r.parts[1:]
	return n, nil
}

// claimedRecords returns the bounds that the hint of a failed import gives for the number of imported records.
func claimedRecords(t *testing.T, err error, all int) (least, most int) {
	_, hint := cli.Classify(err, "import")
	least, _ = strconv.Atoi(regexp.MustCompile(`\d+`).FindString(hint)) // 0 without a number
	if strings.Contains(hint, "nothing was imported") || strings.Contains(hint, "and no others") {
		return least, least
	}
	require.Contains(t, hint, "may have been")
	return least, all
}

func TestImportWithFailedCalls(t *testing.T) {
	// The parts end within a record, which must not be imported in part. Record n has the key "kn".
	for format, parts := range map[string][]string{
		"csv": {"key,value\nk1,ok\nk2,o", "k\nk3,ok\nk4,o", "k\nk5,ok\nk6,ok"},
		"jsonl": {
			`{"key":"k1","value":"ok"}` + "\n" + `{"key":"k2","value":"ok"`,
			`}{"key":"k3","value":"ok"}` + "\n",
			`{"key":"k4","value":"ok"} {"key":"k5","value":"ok"} {"key":"k6","value":"ok"}`,
		},
	} {
		t.Run(format, func(t *testing.T) {
			options := failcall.Options{Runs: testutil.Size(2, failcall.EachCall), Timeout: 4 * time.Second}
			failcall.Run(t, options, func(t *testing.T, c *cluster.Cluster, in *failcall.Injector) {
				checkImport(t, in.Clerk(t, c), in, parts)
			})
		})
	}
}

func checkImport(t *testing.T, faulty *clerk.Clerk, in *failcall.Injector, parts []string) {
	want := map[string]string{"k1": "ok", "k2": "ok", "k3": "ok", "k4": "ok", "k5": "ok", "k6": "ok"}
	var out bytes.Buffer
	a := quietApp(&out)
	err := in.Do(t, func(ctx context.Context) error {
		return a.importRecords(ctx, faulty, "file", in.Reader(&slowReader{parts}), importOptions{})
	})
	time.Sleep(importFlushInterval) // an abandoned read ends
	if err != nil {
		least, most := claimedRecords(t, err, len(want))
		found := contents(t, faulty)
		require.Subset(t, want, found)
		for n := 1; n <= len(want); n++ {
			_, imported := found[fmt.Sprint("k", n)]
			require.True(t, imported && n <= most || !imported && n > least, "record %d of %v", n, found)
		}
		require.Empty(t, out.String())
		require.NoError(t, a.importRecords(t.Context(), faulty, "file", &slowReader{parts}, importOptions{}))
	}
	require.Equal(t, want, contents(t, faulty))
	var report importReport
	require.NoError(t, json.Unmarshal(out.Bytes(), &report))
	require.EqualValues(t, len(want), report.Records)
}

func TestDeletePrefixWithFailedCalls(t *testing.T) {
	options := failcall.Options{Runs: testutil.Size(2, failcall.EachCall)}
	failcall.Run(t, options, func(t *testing.T, c *cluster.Cluster, in *failcall.Injector) {
		const count = 1010
		a, faulty, deleted := quietApp(io.Discard), in.Clerk(t, c), 0
		file := "key,value\nother,1\n"
		for n := range count {
			file += fmt.Sprintf("n/%04d,1\n", n)
		}
		require.NoError(t, a.importRecords(t.Context(), faulty, "file", strings.NewReader(file), importOptions{}))
		err := in.Do(t, func(ctx context.Context) (err error) {
			deleted, err = prefixDelete{a, deleteTimeout}.deleteRange(ctx, faulty, clerk.Prefix("n/"))
			return err
		})
		if err != nil {
			left := len(contents(t, faulty)) - 1
			require.LessOrEqual(t, deleted, count-left)
			deleted, err = prefixDelete{a, deleteTimeout}.deleteRange(t.Context(), faulty, clerk.Prefix("n/"))
			require.NoError(t, err)
			deleted += count - left
		}
		require.Equal(t, count, deleted)
		require.Equal(t, map[string]string{"other": "1"}, contents(t, faulty))
	})
}
