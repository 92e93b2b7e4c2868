//go:build e2e

package main

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/cmd/viewline/internal/cli"
)

// demoTree returns a small tree whose directories can be moved.
func demoTree(t *testing.T) string {
	t.Helper()
	directory := t.TempDir()
	for n := range 60 {
		place := filepath.Join(directory, fmt.Sprintf("p%d", n%4), fmt.Sprintf("q%d", n%9), fmt.Sprintf("r%d", n))
		require.NoError(t, os.MkdirAll(place, 0o755))
		require.NoError(t, os.WriteFile(filepath.Join(place, "file"), []byte(place), 0o600))
	}
	return directory
}

// TestDemo runs the whole demo with a small tree and this binary as its nodes, uses the cluster that it keeps
// running, and stops it.
func TestDemo(t *testing.T) {
	temporary, directory := t.TempDir(), demoTree(t)
	t.Setenv("TMPDIR", temporary)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	used, ports := make(chan result, 1), make(chan int, 1)
	out := &triggerWriter{trigger: "| viewline txn", call: func(output string) {
		_, rest, _ := strings.Cut(output, "VIEWLINE_COORDINATORS=")
		coordinators, _, _ := strings.Cut(rest, "\n")
		used <- execute(t, "", "status", "--coordinators", coordinators)
		ports <- adminPorts(output)
		cancel()
	}}
	var errs bytes.Buffer
	code := run(ctx, []string{"demo", "--keep", "--dir", directory}, cli.Streams{In: strings.NewReader(""), Out: out, Err: &errs})
	require.Equal(t, cli.ExitOK, code, errs.String())
	for _, said := range []string{"You can use it already", "Killed the primary shard-1-", "Killed the primary coordinator-", "Audited the money", "All checks passed"} {
		require.Contains(t, out.text.String(), said)
	}
	require.Contains(t, (<-used).out, "Every group can lose 1 replica and go on.")
	require.Equal(t, 9, <-ports, "every node's log tells its admin port")
	requireEmpty(t, temporary)
}

// adminPorts returns the number of logs that contain the text which the demo tells the user to look for.
func adminPorts(said string) (count int) {
	_, rest, _ := strings.Cut(said, "grep -h 'admin port' ")
	pattern, _, _ := strings.Cut(rest, " ")
	logs, _ := filepath.Glob(pattern)
	for _, name := range logs {
		if log, err := os.ReadFile(name); err == nil && strings.Contains(string(log), "admin port") {
			count++
		}
	}
	return count
}

// TestDemoInterrupted interrupts a demo while it is working.
func TestDemoInterrupted(t *testing.T) {
	temporary, directory := t.TempDir(), demoTree(t)
	t.Setenv("TMPDIR", temporary)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	out := &triggerWriter{trigger: "Killed the primary", call: func(string) { cancel() }}
	var errs bytes.Buffer
	code := run(ctx, []string{"demo", "--dir", directory}, cli.Streams{In: strings.NewReader(""), Out: out, Err: &errs})
	require.Equal(t, cli.ExitInterrupted, code, errs.String())
	require.Equal(t, "viewline: interrupted\n  everything was cleaned up\n", errs.String())
	requireEmpty(t, temporary)
}

// TestDemoFails: the directory remains after a failure, for investigation.
func TestDemoFails(t *testing.T) {
	temporary, directory := t.TempDir(), demoTree(t)
	t.Setenv("TMPDIR", temporary)
	changed := make(chan error, 1)
	out := &triggerWriter{trigger: "Stored", call: func(string) {
		changed <- os.WriteFile(filepath.Join(directory, "new"), nil, 0o600)
	}}
	var errs bytes.Buffer
	code := run(t.Context(), []string{"demo", "--dir", directory}, cli.Streams{In: strings.NewReader(""), Out: out, Err: &errs})
	require.NoError(t, <-changed)
	require.Equal(t, cli.ExitVerification, code, errs.String())
	_, kept, said := strings.Cut(strings.TrimSpace(errs.String()), "the nodes' data and logs stay in ")
	require.True(t, said, errs.String())
	log, err := os.ReadFile(filepath.Join(kept, "shard-1-1", "log"))
	require.NoError(t, err)
	require.Contains(t, string(log), "serving")
}

// TestDemoOutputCloses: `viewline demo | head -1` leaves nothing behind.
func TestDemoOutputCloses(t *testing.T) {
	temporary, directory := t.TempDir(), demoTree(t)
	binary, err := os.Executable()
	require.NoError(t, err)
	demo := exec.CommandContext(t.Context(), binary, "demo", "--dir", directory)
	demo.Env = append(os.Environ(), "TMPDIR="+temporary)
	var errs bytes.Buffer
	demo.Stderr = &errs
	out, err := demo.StdoutPipe()
	require.NoError(t, err)
	require.NoError(t, demo.Start())
	_, err = bufio.NewReaderSize(out, 16).ReadString('\n')
	require.NoError(t, err)
	require.NoError(t, out.Close())
	var ended *exec.ExitError
	require.ErrorAs(t, demo.Wait(), &ended)
	require.Equal(t, cli.ExitInterrupted, ended.ExitCode(), errs.String())
	requireEmpty(t, temporary)
}

func requireEmpty(t *testing.T, directory string) {
	t.Helper()
	left, err := os.ReadDir(directory)
	require.NoError(t, err)
	require.Empty(t, left, "nothing is left behind")
}

// triggerWriter calls a function once, when the output so far contains trigger.
type triggerWriter struct {
	mu      sync.Mutex
	text    bytes.Buffer
	trigger string
	call    func(output string)
}

func (w *triggerWriter) Write(text []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	n, err := w.text.Write(text)
	if w.call != nil && strings.Contains(w.text.String(), w.trigger) {
		go w.call(w.text.String())
		w.call = nil
	}
	return n, err
}
