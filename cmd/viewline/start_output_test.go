package main

import (
	"context"
	"io"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/cmd/viewline/internal/cli"
	"github.com/viewline/viewline/internal/testing/tempdir"
	"github.com/viewline/viewline/internal/testing/testutil"
)

type writerFunc func([]byte) (int, error)

func (w writerFunc) Write(text []byte) (int, error) { return w(text) }

// runStart runs viewline start until ctx ends, and returns its exit code.
func runStart(ctx context.Context, t *testing.T, out, errs io.Writer, flags ...string) <-chan int {
	for _, name := range []string{"GOMAXPROCS", "GOGC", "GOMEMLIMIT"} {
		t.Setenv(name, "set") // start then leaves the runtime's settings alone
	}
	t.Setenv("VIEWLINE_COORDINATORS", "127.0.0.1:9001")
	t.Setenv("VIEWLINE_DIR", tempdir.New(t))
	arguments := append([]string{"start", "--listen", "127.0.0.1:9001"}, flags...)
	ended := make(chan int, 1)
	go func() { ended <- run(ctx, arguments, cli.Streams{Out: out, Err: errs, Network: network}) }()
	return ended
}

func TestStartServesAndStopsWithBlockedOutput(t *testing.T) {
	for _, backend := range []string{"vr", "raft"} {
		testutil.RunVirtual(t, backend, func(t *testing.T) {
			reader, blocked := io.Pipe()
			defer reader.Close()
			ctx, cancel := context.WithCancel(t.Context())
			ended := runStart(ctx, t, writerFunc(func([]byte) (int, error) {
				<-t.Context().Done()
				return 0, nil
			}), blocked, "--log-level=debug", "--backend", backend)
			eventually(t, "put", "k", "v")
			time.Sleep(time.Second)
			cancel()
			start := time.Now()
			require.Equal(t, cli.ExitOK, <-ended)
			require.Less(t, time.Since(start), 8*time.Second)
		})
	}
}

func TestStartReportsAFailedOutputToASlowLog(t *testing.T) {
	testutil.RunVirtual(t, "vr", func(t *testing.T) {
		var log strings.Builder
		full := writerFunc(func([]byte) (int, error) { return 0, syscall.ENOSPC })
		slow := writerFunc(func(line []byte) (int, error) {
			time.Sleep(20 * time.Millisecond)
			return log.Write(line)
		})
		require.NotEqual(t, cli.ExitOK, <-runStart(t.Context(), t, full, slow, "--log-level=debug"))
		require.Contains(t, log.String(), "viewline: "+syscall.ENOSPC.Error())
	})
}

func TestStartStopsCleanlyBeforeItIsReady(t *testing.T) {
	for _, backend := range []string{"vr", "raft"} {
		testutil.RunVirtual(t, backend, func(t *testing.T) {
			directory := tempdir.New(t)
			for _, c := range []struct {
				flags string
				ready bool
			}{
				{"--join 127.0.0.1:9", false},
				{"--election-timeout 10s --dir " + directory, true},
				{"--election-timeout 1s --dir " + directory, false}, // it waits for the leases of the last run
			} {
				var out strings.Builder
				ctx, cancel := context.WithCancel(t.Context())
				ended := runStart(ctx, t, &out, io.Discard, append(strings.Fields(c.flags), "--backend", backend)...)
				if c.ready {
					eventually(t, "put", "k", "v")
				}
				time.Sleep(time.Second)
				cancel()
				start := time.Now()
				require.Equal(t, cli.ExitOK, <-ended, c.flags)
				require.Less(t, time.Since(start), 3*time.Second, c.flags)
				require.Equal(t, c.ready, strings.Contains(out.String(), "Ready"), c.flags)
			}
		})
	}
}
