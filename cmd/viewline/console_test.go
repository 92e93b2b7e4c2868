package main

import (
	"bytes"
	"context"
	"encoding/json"
	"io"
	"net"
	"net/http"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/cmd/viewline/internal/cli"
	"github.com/viewline/viewline/cmd/viewline/internal/console"
)

const oneEvent = `{"kind":"request","time":1,"group":1,"request":{"type":"read","micros":1,"reads":["</script>"]}}` + "\n"

// startConsole runs a command that prints a console's URL, and returns that. At the end of the test, an interrupt must
// stop the command cleanly.
func startConsole(t *testing.T, input string, arguments ...string) (url string) {
	t.Helper()
	ctx, cancel := context.WithCancel(context.WithoutCancel(t.Context()))
	output, out := io.Pipe()
	var errs bytes.Buffer
	code := make(chan int, 1)
	go func() {
		defer out.Close()
		code <- run(ctx, append(arguments, "-o", "json"), cli.Streams{In: strings.NewReader(input), Out: out, Err: &errs})
	}()
	t.Cleanup(func() {
		cancel()
		require.Equal(t, cli.ExitOK, <-code, errs.String())
	})
	var printed struct{ URL string }
	require.NoError(t, json.NewDecoder(output).Decode(&printed))
	go io.Copy(io.Discard, output)
	return printed.URL
}

// callConsole sends a GET, or a POST if there is a body, and requires a status.
func callConsole(t *testing.T, url, path, body string, status int) *json.Decoder {
	t.Helper()
	base, secret, _ := strings.Cut(url, "#secret=")
	method := http.MethodGet
	if body != "" {
		method = http.MethodPost
	}
	request, err := http.NewRequestWithContext(t.Context(), method, base+"api/"+path, strings.NewReader(body))
	require.NoError(t, err)
	request.Header = http.Header{"Authorization": {"Bearer " + secret}, "Content-Type": {"application/json"}}
	response, err := http.DefaultClient.Do(request)
	require.NoError(t, err)
	t.Cleanup(func() { response.Body.Close() })
	require.Equal(t, status, response.StatusCode)
	return json.NewDecoder(response.Body)
}

func consoleSession(t *testing.T, url string) (session console.Session) {
	t.Helper()
	require.NoError(t, callConsole(t, url, "session", "", http.StatusOK).Decode(&session))
	return session
}

func TestConsoleServesEachOfflineSource(t *testing.T) {
	t.Setenv("VIEWLINE_LISTEN", "0.0.0.0:0") // it is meant for viewline start
	url := startConsole(t, "", "console", "--play")
	require.Equal(t, console.SourcePlayground, consoleSession(t, url).Source)
	callConsole(t, url, "play", `{"until":1000}`, http.StatusOK)

	url = startConsole(t, "", "console", "--seed", "7", "--profile", "inDoubt")
	require.Equal(t, "Seed 7 inDoubt", consoleSession(t, url).Title)
	require.True(t, callConsole(t, url, "events", "", http.StatusOK).More())

	var event json.RawMessage
	require.NoError(t, callConsole(t, startConsole(t, oneEvent, "console", "-"), "events", "", http.StatusOK).Decode(&event))
	require.JSONEq(t, oneEvent, string(event))
}

func TestConsoleOut(t *testing.T) {
	t.Chdir(t.TempDir())
	require.NoError(t, os.WriteFile("events.jsonl", []byte(oneEvent), 0o600))
	got := execute(t, "", "console", "events.jsonl", "--out", "page.html", "-o", "json")
	require.Equal(t, cli.ExitOK, got.code, got.err)
	require.JSONEq(t, `{"file":"page.html","events":1,"problems":[]}`, got.out)
	require.Contains(t, got.err, "contains the names of keys")
	page, err := os.ReadFile("page.html")
	require.NoError(t, err)
	require.Contains(t, string(page), `"reads":["\u003c/script\u003e"]`)

	require.NotContains(t, got.err, "truncated")
	got = execute(t, oneEvent+oneEvent[:20], "console", "-", "--out", "page.html")
	require.Contains(t, got.out, "Wrote page.html with 1 events")
	require.Contains(t, got.err, "the recording is truncated: its last event, on line 2, is incomplete")

	require.Contains(t, execute(t, "", "console", "--seed", "7", "--out", "page.html").out, "Wrote page.html")
}

func TestConsoleRefuses(t *testing.T) {
	t.Chdir(t.TempDir())
	for name, text := range map[string]string{
		"good": oneEvent, "empty": "", "damaged": oneEvent + "garbage\n" + oneEvent, "long": oneEvent + strings.Repeat("x", 1<<20),
	} {
		require.NoError(t, os.WriteFile(name, []byte(text), 0o600))
	}
	requireUsageErrors(t, []usageCase{
		{"console --play --seed 1", "choose only one"},
		{"console good --seed 1", "choose only one"},
		{"console --play --out page.html", "--out requires"},
		{"console --out page.html", "--out requires"},
		{"console --profile chains", "--profile requires --seed"},
		{"console --seed 1 --profile calm", "must be one of"},
		{"sim cluster --profile calm", "must be one of"},
		{"console --play --listen 0.0.0.0:0", "only on loopback"},
		{"console --play --listen :0", "SSH tunnel"},
		{"console missing", "no such file"},
		{"console empty", "it has no events"},
		{"console damaged --out page.html", "not a valid recording: line 2: it is not a JSON object"},
		{"console long", "line 2 has more than"},
		{"console good --out ./good", "would overwrite good"},
	})
	require.NoFileExists(t, "page.html")

	occupied, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer occupied.Close()
	got := execute(t, "", "console", "--play", "--listen", occupied.Addr().String())
	require.Equal(t, cli.ExitRefused, got.code)
	require.Contains(t, got.err, "pass another address with --listen")
}
