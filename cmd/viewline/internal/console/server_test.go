package console

import (
	"bufio"
	"context"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/parts/trace"
	"github.com/viewline/viewline/internal/verify/sim/cluster"
)

// client calls a server that runs until the end of the test.
type client struct {
	t            *testing.T
	base, secret string
}

func start(t *testing.T, source Source) *client {
	server, err := Listen(DefaultAddress)
	require.NoError(t, err)
	served := make(chan error)
	go func() { served <- server.Serve(t.Context(), source) }()
	t.Cleanup(func() { require.NoError(t, <-served) })
	base, secret, _ := strings.Cut(server.URL(), "/#secret=")
	return &client{t, base, secret}
}

// open sends a request, with the right headers unless the name-value pairs replace them.
func (c *client) open(method, path, body string, headers ...string) *http.Response {
	request, err := http.NewRequestWithContext(c.t.Context(), method, c.base+path, strings.NewReader(body))
	require.NoError(c.t, err)
	headers = append([]string{"Authorization", "Bearer " + c.secret, "Content-Type", "application/json", "Origin", c.base}, headers...)
	for i := 0; i < len(headers); i += 2 {
		request.Header.Set(headers[i], headers[i+1])
	}
	request.Host = request.Header.Get("Host")
	response, err := http.DefaultClient.Do(request)
	require.NoError(c.t, err)
	c.t.Cleanup(func() { response.Body.Close() })
	require.Empty(c.t, response.Cookies())
	require.Empty(c.t, response.Header.Get("Access-Control-Allow-Origin"))
	return response
}

// expect requires a status and a part of the body, and returns the body.
func (c *client) expect(status int, part, method, path, body string, headers ...string) string {
	c.t.Helper()
	response := c.open(method, path, body, headers...)
	text, err := io.ReadAll(response.Body)
	require.NoError(c.t, err)
	require.Equal(c.t, status, response.StatusCode, "%s", text)
	require.Contains(c.t, string(text), part)
	return string(text)
}

func playground() Source { return Source{Session: Session{Source: SourcePlayground}} }

func faultEvent(text string) trace.Event {
	return trace.Event{Kind: trace.KindFault, Fault: &trace.Fault{Type: "crash", Text: text}}
}

func endless(ctx context.Context, _ bool, _ emitFunc) error {
	<-ctx.Done()
	return ctx.Err()
}

func TestListenOnlyOnLoopback(t *testing.T) {
	for _, address := range []string{"", "8080", ":0", "0.0.0.0:0", "[::]:0", "192.0.2.1:0", "example.invalid:0", "127.0.0.1:99999", "localhost:http"} {
		_, err := Listen(address)
		require.ErrorIs(t, err, ErrAddress, address)
	}
	server, err := Listen("localhost:0")
	require.NoError(t, err)
	defer server.Close()
	require.Regexp(t, `^http://127\.0\.0\.1:\d+/#secret=\w{26}$`, server.URL())
	require.NotEqual(t, server.secret, start(t, playground()).secret)
}

func TestRefusesWrongHostOriginAndSecret(t *testing.T) {
	c := start(t, playground())
	for _, r := range [][2]string{{"GET", "/api/session"}, {"GET", "/api/lessons"}, {"POST", "/api/play"}} {
		method, path := r[0], r[1]
		c.expect(200, "", method, path, "{}")
		c.expect(200, "", method, path, "{}", "Host", "localhost:8080", "Origin", "http://localhost:8080") // a tunnel
		c.expect(403, "SSH tunnel", method, path, "{}", "Host", "example.invalid", "Origin", "http://example.invalid")
		c.expect(403, "SSH tunnel", method, path, "{}", "Host", "localhost.example.invalid", "Origin", "")
		c.expect(403, "Origin is", method, path, "{}", "Origin", "http://127.0.0.1:1")
		c.expect(403, "Origin is", method, path, "{}", "Origin", "null")
		c.expect(403, "Sec-Fetch-Site", method, path, "{}", "Origin", "", "Sec-Fetch-Site", "same-site")
		c.expect(401, "open the whole URL", method, path, "{}", "Authorization", "")
		c.expect(401, "open the whole URL", method, path, "{}", "Authorization", "Bearer "+c.secret[1:])
	}
	c.expect(403, "Host", "GET", "/", "", "Host", "example.invalid")
	require.NotContains(t, c.expect(200, "<!doctype html>", "GET", "/", "", "Authorization", "", "Sec-Fetch-Site", "cross-site"), c.secret)
}

func TestPlayground(t *testing.T) {
	c := start(t, playground())
	var playback cluster.Playback
	body := c.expect(200, "", "POST", "/api/play", `{"shards":1,"actions":[{"at":0,"do":"command","clerk":"A","command":"put x 1"}],"until":2000000}`)
	require.NoError(t, json.Unmarshal([]byte(body), &playback))
	require.Equal(t, "OK", playback.Clerks[0].Transcript[0].Output)
	require.NotEmpty(t, playback.Events)
	c.expect(200, `"id":"write-skew"`, "GET", "/api/lessons", "")

	c.expect(400, "501 actions exceed the limit of 500", "POST", "/api/play", `{"actions":[{}`+strings.Repeat(",{}", 500)+`]}`)
	c.expect(400, "the limit of 2m0s", "POST", "/api/play", `{"until":120000001}`)
	c.expect(400, "unknown field", "POST", "/api/play", `{"colour":1}`)
	c.expect(400, "invalid body", "POST", "/api/play", `{`)
	c.expect(413, "the limit of 1048576 bytes", "POST", "/api/play", strings.Repeat(" ", bodyBytesMax+1))
	c.expect(415, "application/json", "POST", "/api/play", `{}`, "Content-Type", "text/plain")
	c.expect(405, "only POST", "GET", "/api/play", "")
	c.expect(404, "has no path", "POST", "/api/demo", "{}")
}

func TestLiveAndReplayHaveNoFaultRoutes(t *testing.T) {
	for _, source := range []string{SourceLive, SourceReplay} {
		c := start(t, Source{Session: Session{Source: source}, Events: endless})
		c.expect(404, "has no path", "POST", "/api/demo", `{"do":"kill","group":1,"replica":1}`)
		c.expect(404, "has no path", "POST", "/api/play", "{}")
		c.expect(401, "secret", "GET", "/api/events", "", "Authorization", "")
	}
}

func TestReplay(t *testing.T) {
	session := Session{Source: SourceReplay, Problems: []string{"a write is lost"}}
	c := start(t, Source{Session: session, Events: Replay([]trace.Event{faultEvent("first\nline"), faultEvent("second")})})
	c.expect(200, `"problems":["a write is lost"]`, "GET", "/api/session", "")
	require.Equal(t, 2, strings.Count(c.expect(200, "second", "GET", "/api/events", ""), "\n"))
}

func TestStreamEndsWithItsError(t *testing.T) {
	c := start(t, Source{Events: func(_ context.Context, heartbeats bool, _ emitFunc) error {
		return fmt.Errorf("heartbeats: %t", heartbeats)
	}})
	require.JSONEq(t, `{"kind":"error","error":"heartbeats: false"}`, c.expect(200, "", "GET", "/api/events", ""))
	c.expect(200, "heartbeats: true", "GET", "/api/events?heartbeats", "")
}

func TestStreamsAreLimited(t *testing.T) {
	c := start(t, Source{Events: endless})
	for range streamsMax {
		require.Equal(t, 200, c.open("GET", "/api/events", "").StatusCode)
	}
	c.expect(429, "the limit of 16 concurrent event streams", "GET", "/api/events", "")
}

func TestLimitFreesItsSlot(t *testing.T) {
	limited := limit(1, "runs", func(http.ResponseWriter, *http.Request) error { return nil })
	for range 2 {
		require.NoError(t, limited(httptest.NewRecorder(), nil))
	}
}

// fakeDemo has only the replica 1.
type fakeDemo struct{}

func (fakeDemo) State() DemoState { return DemoState{Contention: 7} }

func (fakeDemo) Do(_ context.Context, action DemoAction) (trace.Event, error) {
	if action.Replica != 1 {
		return trace.Event{}, errors.New("no such replica")
	}
	return faultEvent("did " + action.Do), nil
}

func TestDemoActionsAppearInEveryStream(t *testing.T) {
	c := start(t, Source{Session: Session{Source: SourceDemo}, Events: endless, Demo: fakeDemo{}})
	c.expect(200, `"contention":7`, "GET", "/api/session", "")
	c.expect(200, `"contention":7`, "POST", "/api/demo", `{"do":"kill","replica":1}`)
	lines := bufio.NewScanner(c.open("GET", "/api/events", "").Body)
	require.True(t, lines.Scan())
	require.Contains(t, lines.Text(), "did kill")

	c.expect(409, "no such replica", "POST", "/api/demo", `{"do":"pause","replica":2}`)
	c.expect(400, "unknown action", "POST", "/api/demo", `{"do":"format","replica":1}`)
	c.expect(400, "from 0 to 100", "POST", "/api/demo", `{"do":"contention","replica":1,"contention":101}`)
	c.expect(401, "secret", "POST", "/api/demo", `{"do":"pause","replica":1}`, "Authorization", "")
	c.expect(200, "", "POST", "/api/demo", `{"do":"restart","replica":1}`)
	require.True(t, lines.Scan())
	require.Contains(t, lines.Text(), "did restart")
}

func TestFaultLogKeepsTheLatest(t *testing.T) {
	log := newFaultLog()
	for i := range faultsMax + 2 {
		log.add(faultEvent(fmt.Sprint(i)))
	}
	require.Len(t, log.events, faultsMax)
	require.Equal(t, "2", log.events[0].Fault.Text)
}

func between(t *testing.T, text, before, after string) string {
	_, rest, found := strings.Cut(text, before)
	require.True(t, found, before)
	inner, _, _ := strings.Cut(rest, after)
	return inner
}

// requireAllowedByHash requires that the policy allows the page's script and style sheet.
func requireAllowedByHash(t *testing.T, html, policy string) {
	for _, tag := range []string{"script", "style"} {
		hash := sha256.Sum256([]byte(between(t, html, "<"+tag+">", "</"+tag+">")))
		require.Contains(t, policy, tag+"-src 'sha256-"+base64.StdEncoding.EncodeToString(hash[:])+"';")
	}
	require.Contains(t, policy, "default-src 'none'")
}

func TestPageHasAStrictPolicy(t *testing.T) {
	c := start(t, playground())
	policy := c.open("GET", "/", "").Header.Get("Content-Security-Policy")
	requireAllowedByHash(t, c.expect(200, "", "GET", "/", ""), policy)
	require.Contains(t, policy, "frame-ancestors 'none'")
}

func TestExportKeepsKeysAsText(t *testing.T) {
	const markup = `</script><script>alert(1)</script><!-- recording and scripts --> & ` + "\u2028"
	page, err := Export(Session{Title: markup}, []trace.Event{{Request: &trace.Request{Reads: []string{markup, "\xff"}}}})
	require.NoError(t, err)
	embedded := between(t, string(page), `id="recording">`, "</script>")
	require.NotContains(t, embedded, "<")
	var recording struct {
		Session Session
		Events  []trace.Event
	}
	require.NoError(t, json.Unmarshal([]byte(embedded), &recording))
	require.Equal(t, markup, recording.Session.Title)
	require.Equal(t, []string{markup, "\ufffd"}, recording.Events[0].Request.Reads)
	policy := between(t, string(page), `http-equiv="Content-Security-Policy" content="`, `"`)
	requireAllowedByHash(t, string(page), policy)
	require.Contains(t, policy, "connect-src 'none'")
}

func TestAssemble(t *testing.T) {
	files := fstest.MapFS{
		"page/index.html": {Data: []byte(headMarker + bodyMarker)}, "page/2.js": {Data: []byte("two")}, "page/1.js": {Data: []byte("one\r\n")},
	}
	p, err := assemble(files, nil)
	require.NoError(t, err)
	require.Contains(t, p.html, "<script>one\n\ntwo\n</script>")
	files["page/3.js"] = &fstest.MapFile{Data: []byte(`"</SCRIPT>"`)}
	_, err = assemble(files, nil)
	require.ErrorContains(t, err, "3.js cannot be inlined")
}
