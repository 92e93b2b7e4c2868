package gateway

import (
	"context"
	"encoding/json"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/clustertest"
	"github.com/viewline/viewline/cmd/viewline/internal/strictjson"
)

// pipeListener accepts unbuffered in-memory connections, which work in virtual time.
type pipeListener struct {
	connections chan net.Conn
	closed      chan struct{}
	once        sync.Once
}

func (l *pipeListener) Accept() (net.Conn, error) {
	select {
	case c := <-l.connections:
		return c, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

func (l *pipeListener) Close() error {
	l.once.Do(func() { close(l.closed) })
	return nil
}

func (l *pipeListener) Addr() net.Addr { return &net.TCPAddr{} }

func (l *pipeListener) dial(context.Context, string, string) (net.Conn, error) {
	client, server := net.Pipe()
	select {
	case l.connections <- server:
		return client, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

// fixture is a running gateway with an HTTP client.
type fixture struct {
	*Gateway
	t        *testing.T
	cluster  *cluster.Cluster
	listener *pipeListener
	client   *http.Client
	shutDown context.CancelFunc
}

// run calls test in virtual time, with a gateway to a cluster of two shards.
func run(t *testing.T, test func(t *testing.T, f *fixture)) {
	t.Helper()
	clustertest.Run(t, cluster.Options{Coordinators: 1, Shards: 2, Replicas: 1}, func(t *testing.T, c *cluster.Cluster) {
		test(t, serve(t, c, Options{Clerk: c.ClerkOptions()}))
	})
}

func serve(t *testing.T, c *cluster.Cluster, options Options) *fixture {
	f := &fixture{Gateway: New(options), t: t, cluster: c, listener: &pipeListener{connections: make(chan net.Conn), closed: make(chan struct{})}}
	f.client = &http.Client{Transport: &http.Transport{DialContext: f.listener.dial}, Timeout: 90 * time.Second}
	ctx, cancel := context.WithCancel(context.WithoutCancel(t.Context()))
	served := make(chan error, 1)
	go func() { served <- f.Serve(ctx, f.listener, nil, time.Minute) }()
	f.shutDown = cancel
	t.Cleanup(func() {
		cancel()
		require.NoError(t, <-served)
		f.client.CloseIdleConnections()
		time.Sleep(time.Second) // package http lingers before it closes a connection with unread data
	})
	return f
}

type response struct {
	status int
	header http.Header
	body   string
}

// open sends a request with headers of the form "Name: value".
func (f *fixture) open(method, path, body string, headers ...string) *http.Response {
	f.t.Helper()
	request, err := http.NewRequestWithContext(f.t.Context(), method, "http://localhost"+path, strings.NewReader(body))
	require.NoError(f.t, err)
	for _, header := range headers {
		switch name, value, _ := strings.Cut(header, ": "); name {
		case "Host":
			request.Host = value
		case "Transfer-Encoding":
			request.ContentLength = -1
		default:
			request.Header.Add(name, value)
		}
	}
	r, err := f.client.Do(request)
	require.NoError(f.t, err)
	return r
}

// optional returns a header for open, unless its value is empty.
func optional(name, value string) []string {
	if value == "" {
		return nil
	}
	return []string{name + ": " + value}
}

// do sends a request, and requires a status.
func (f *fixture) do(status int, method, path, body string, headers ...string) response {
	f.t.Helper()
	r := f.try(method, path, body, headers...)
	require.Equal(f.t, status, r.status, "%s %.100s %.100s: %.300s", method, path, body, r.body)
	return r
}

func (f *fixture) try(method, path, body string, headers ...string) response {
	f.t.Helper()
	r := f.open(method, path, body, headers...)
	defer r.Body.Close()
	text, err := io.ReadAll(r.Body)
	require.NoError(f.t, err)
	return response{r.StatusCode, r.Header, string(text)}
}

func (f *fixture) put(key, value string) response {
	f.t.Helper()
	return f.do(http.StatusOK, "PUT", "/v1/keys/"+key, value)
}

func (f *fixture) get(key string) string {
	f.t.Helper()
	return f.do(http.StatusOK, "GET", "/v1/keys/"+key, "").body
}

func (f *fixture) commit(status int, body string, headers ...string) response {
	f.t.Helper()
	return f.do(status, "POST", "/v1/commit", body, headers...)
}

// readResult is a readResponse as a client sees it.
type readResult struct {
	At, Seen string
	Keys     json.RawMessage
	Ranges   []struct {
		Items []struct{ Key strictjson.Bytes }
		Next  json.RawMessage
	}
}

func (f *fixture) read(body string) (r readResult) {
	f.t.Helper()
	require.NoError(f.t, json.Unmarshal([]byte(f.do(http.StatusOK, "POST", "/v1/read", body).body), &r))
	return r
}

// field returns a string field of the body.
func (r response) field(name string) string {
	var fields map[string]any
	json.Unmarshal([]byte(r.body), &fields)
	text, _ := fields[name].(string)
	return text
}
