package main

import (
	"bytes"
	"context"
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/clustertest"
	"github.com/viewline/viewline/cmd/viewline/internal/cli"
	"github.com/viewline/viewline/txn"
)

// lineLimitWriter cancels a command after it has written a number of lines.
type lineLimitWriter struct {
	bytes.Buffer
	lines  int
	cancel context.CancelFunc
}

func (w *lineLimitWriter) Write(text []byte) (int, error) {
	if w.lines -= bytes.Count(text, []byte("\n")); w.lines <= 0 {
		w.cancel()
	}
	return w.Buffer.Write(text)
}

// watchLines runs `viewline watch` until it has printed a number of lines.
func watchLines(t *testing.T, lines int, arguments ...string) (out, errs string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	written := &lineLimitWriter{lines: lines, cancel: cancel}
	var failed bytes.Buffer
	code := run(ctx, append([]string{"watch"}, arguments...), cli.Streams{In: strings.NewReader(""), Out: written, Err: &failed, Network: network})
	require.Equal(t, cli.ExitInterrupted, code, failed.String())
	return written.String(), failed.String()
}

// testWatch checks the output of watch, and that it resumes from the position printed after an interrupt.
func testWatch(t *testing.T, c *cluster.Cluster) {
	connected, from := clustertest.Clerk(t, c), txn.Timestamp(0)
	require.NoError(t, connected.View(t.Context(), func(s *clerk.Snapshot) error {
		from = s.Timestamp()
		return nil
	}))
	for _, line := range [][]string{{"put", "watch/a", "1"}, {"put", "watch/b c", "two\nlines"}, {"delete", "watch/a"}, {"put", "watch/\xff", "\xff"}, {"put", "watched", "1"}} {
		require.Equal(t, result{}, execute(t, "", line...))
	}
	since := fmt.Sprint("--from=", from)
	out, errs := watchLines(t, 2, "watch/", since)
	require.Equal(t, "watch/a  \"1\"\n\"watch/b c\"  \"two\\nlines\"\n", out)
	next := regexp.MustCompile(`to resume: (--from) (\d+)`).FindStringSubmatch(errs)
	require.Len(t, next, 3, errs)
	out, _ = watchLines(t, 3, "watch/", "--key", "watched", next[1], next[2])
	require.Equal(t, "watch/a  (deleted)\n\"watch/\\xff\"  \"\\xff\"\nwatched  \"1\"\n", out)

	out, _ = watchLines(t, 3, "watch/", since, "-o", "json")
	out = regexp.MustCompile(`:"\d{15,}"`).ReplaceAllString(out, `:"T"`)
	require.Equal(t, `{"oid":"watch/a","present":true,"value":"1","value_base64":"MQ==","timestamp":"T","mark":"T"}
{"oid":"watch/b c","present":true,"value":"two\nlines","value_base64":"dHdvCmxpbmVz","timestamp":"T","mark":"T"}
{"oid":"watch/a","present":false,"timestamp":"T","mark":"T"}
`, out)
	require.Contains(t, execute(t, "", "watch").err, "nothing to watch")
	require.Equal(t, cli.ExitUsage, execute(t, "", "watch").code)
	require.Equal(t, cli.ExitUsage, execute(t, "", "watch", "a", "--from", "9000000000000000000").code)
	require.Equal(t, cli.ExitUsage, execute(t, "", "watch", "--key", "").code)
}

func TestTooManyRangesGetTheirOwnHint(t *testing.T) {
	got := execute(t, "", strings.Fields("watch"+strings.Repeat(" prefix", 65))...)
	require.Equal(t, cli.ExitRefused, got.code)
	require.Contains(t, got.err, "the limit is 64\n  watch a common prefix")
}
