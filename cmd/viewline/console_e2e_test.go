//go:build e2e && unix

package main

import (
	"encoding/json"
	"net/http"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/cmd/viewline/internal/console"
	"github.com/viewline/viewline/internal/parts/trace"
)

// awaitEvent reads a stream up to an event that matches.
func awaitEvent(t *testing.T, stream *json.Decoder, matches func(trace.Event) bool) trace.Event {
	t.Helper()
	for {
		var line json.RawMessage
		require.NoError(t, stream.Decode(&line))
		var e trace.Event
		if json.Unmarshal(line, &e) == nil && e.Validate() == nil && matches(e) {
			return e
		}
	}
}

func TestConsoleOfStart(t *testing.T) {
	t.Chdir(t.TempDir())
	store := startStore(t, "127.0.0.1:0", "--console")
	for _, url := range []string{store.Console, startConsole(t, "", "console", "--coordinators", store.Address)} {
		require.Equal(t, console.SourceLive, consoleSession(t, url).Source)
		callConsole(t, url, "demo", `{"do":"kill","group":1,"replica":1}`, http.StatusNotFound)
		stream := callConsole(t, url, "events", "", http.StatusOK)
		var first struct {
			Kind    string
			Summary struct{ Groups []any }
		}
		require.NoError(t, stream.Decode(&first))
		require.Equal(t, "summary", first.Kind)
		require.Len(t, first.Summary.Groups, 2)
		awaitEvent(t, stream, func(e trace.Event) bool { return e.Group == 1 && e.State != nil })
		store.run(t, "put", "greeting", "hello")
		written := awaitEvent(t, stream, func(e trace.Event) bool { return e.Request != nil && e.Request.WriteCount > 0 })
		require.Equal(t, []string{"greeting"}, written.Request.Writes)
	}
	require.NoError(t, store.Process.Signal(syscall.SIGTERM))
	require.NoError(t, store.Process.Wait(), "an open stream does not prevent the shutdown")
}

func TestConsoleOfDemo(t *testing.T) {
	for _, backend := range []string{"vr", "raft"} {
		t.Run(backend, func(t *testing.T) {
			temporary := t.TempDir()
			t.Setenv("TMPDIR", temporary)
			t.Cleanup(func() { requireEmpty(t, temporary) })
			url := startConsole(t, "", "demo", "--console", "--backend", backend)
			require.Len(t, consoleSession(t, url).Demo.Nodes, 9)
			stream := callConsole(t, url, "events", "", http.StatusOK)
			do := func(action, fault string) {
				callConsole(t, url, "demo", action, http.StatusOK)
				awaitEvent(t, stream, func(e trace.Event) bool { return e.Fault != nil && e.Fault.Type == fault })
			}
			do(`{"do":"contention","contention":100}`, "contention")
			refused := awaitEvent(t, stream, func(e trace.Event) bool {
				return e.Request != nil && e.Request.WriteCount > 0 && e.Request.Verdict != nil && e.Request.Verdict.Status == "refused"
			})
			require.Equal(t, []uint32{1, 2}, refused.Request.Participants)

			do(`{"do":"kill","group":1,"replica":1}`, "crash")
			require.Equal(t, "killed", consoleSession(t, url).Demo.Nodes[3].State)
			callConsole(t, url, "demo", `{"do":"pause","group":1,"replica":1}`, http.StatusConflict)
			callConsole(t, url, "demo", `{"do":"kill","group":3,"replica":1}`, http.StatusConflict)
			do(`{"do":"pause","group":2,"replica":1}`, "pause")
			do(`{"do":"resume","group":2,"replica":1}`, "resume")
			restarted := refused.Time
			callConsole(t, url, "demo", `{"do":"restart","group":1,"replica":1}`, http.StatusOK)
			awaitEvent(t, stream, func(e trace.Event) bool {
				if e.Fault != nil && e.Fault.Type == "restart" {
					restarted = e.Time
				}
				return restarted > refused.Time && e.Time > restarted && e.Group == 1 && e.Replica == 1 && e.State != nil
			})
			do(`{"do":"pause","group":0,"replica":1}`, "pause") // the cleanup also ends a paused process
		})
	}
}
