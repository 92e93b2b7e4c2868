package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/replication/sessions"
)

// attemptTimeout is how long to wait for one server. It is longer than the server's own time limit for a request.
const attemptTimeout = requestTimeout + time.Second

// client retries a request until its outcome is known. A request is executed exactly once, however often it is sent.
// The methods are safe for concurrent use.
type client struct {
	http     *http.Client
	urls     []string
	sessions *sessions.Client

	mu     sync.Mutex
	server string // the server for the next request
}

// newClient returns a client of the servers at these URLs.
func newClient(requests *http.Client, urls []string) (*client, error) {
	if len(urls) == 0 {
		return nil, errors.New("kvhttp: no server")
	}
	c := &client{http: requests, urls: urls, server: urls[0]}
	var err error
	c.sessions, err = sessions.NewClient(c.propose, sessions.ClientOptions{})
	return c, err
}

// put stores a value and reports whether the key existed. The errors are those of sessions.Client.Do.
func (c *client) put(ctx context.Context, key string, value []byte) (bool, error) {
	if len(key) == 0 || len(key) > keyBytesMax || len(value) > valueBytesMax {
		return false, errBounds
	}
	return c.mutate(ctx, encodePut(key, value))
}

// remove deletes a key and reports whether it existed.
func (c *client) remove(ctx context.Context, key string) (bool, error) {
	if len(key) == 0 || len(key) > keyBytesMax {
		return false, errBounds
	}
	return c.mutate(ctx, encodeDelete(key))
}

func (c *client) mutate(ctx context.Context, operation []byte) (bool, error) {
	reply, err := c.sessions.Do(ctx, operation)
	if err != nil {
		return false, err
	}
	return existed(reply)
}

// existed interprets the store's result.
func existed(reply sessions.Reply) (bool, error) {
	switch {
	case len(reply.Value) == 1 && reply.Value[0] == resultPresent:
		return true, nil
	case len(reply.Value) == 1 && reply.Value[0] == resultAbsent:
		return false, nil
	case len(reply.Value) == 1 && reply.Value[0] == resultMalformed:
		return false, errBounds
	case reply.Dropped:
		return false, fmt.Errorf("%w: executed, but the result was not kept", errResult)
	default:
		return false, errResult
	}
}

// get returns the latest value. Reads are idempotent, so it retries until it succeeds or ctx ends.
func (c *client) get(ctx context.Context, key string) (value []byte, found bool, err error) {
	for {
		status, value, err := c.send(ctx, http.MethodGet, "/keys/"+url.PathEscape(key), nil)
		switch {
		case err == nil && status == http.StatusOK:
			return value, true, nil
		case err == nil && status == http.StatusNotFound:
			return nil, false, nil
		case err == nil:
			err = fmt.Errorf("kvhttp: %s", http.StatusText(status))
		}
		select {
		case <-ctx.Done():
			return nil, false, fmt.Errorf("%w: %w", context.Cause(ctx), err)
		case <-time.After(10 * time.Millisecond): // an election takes longer
		}
	}
}

// propose is a sessions.Proposer: it makes one attempt and follows redirects.
func (c *client) propose(ctx context.Context, operation []byte) replication.Result {
	status, body, err := c.send(ctx, http.MethodPost, "/operations", operation)
	var dial *net.OpError
	switch {
	case errors.As(err, &dial) && dial.Op == "dial":
		return replication.Result{Err: fmt.Errorf("%w: %w", replication.ErrNotPrimary, err)} // no server received it
	case err != nil:
		return replication.Result{Err: fmt.Errorf("%w: %w", replication.ErrOutcomeUnknown, err)}
	}
	refused := errors.New(string(bytes.TrimSpace(body)))
	switch status {
	case http.StatusOK:
		return replication.Result{Value: body}
	case http.StatusServiceUnavailable:
		return replication.Result{Err: fmt.Errorf("%w: %w", replication.ErrNotPrimary, refused)}
	case http.StatusTooManyRequests:
		return replication.Result{Err: fmt.Errorf("%w: %w", replication.ErrOverloaded, refused)}
	case http.StatusRequestEntityTooLarge:
		return replication.Result{Err: fmt.Errorf("%w: %w", replication.ErrTooLarge, refused)}
	default:
		return replication.Result{Err: fmt.Errorf("%w: status %d: %w", replication.ErrOutcomeUnknown, status, refused)}
	}
}

// send sends one request and follows redirects. The client sticks to the server that responded, and moves to the next
// one after a failure.
func (c *client) send(ctx context.Context, method, path string, body []byte) (status int, reply []byte, err error) {
	ctx, cancel := context.WithTimeout(ctx, attemptTimeout)
	defer cancel()
	server := c.current()
	request, err := http.NewRequestWithContext(ctx, method, server+path, bytes.NewReader(body))
	if err != nil {
		return 0, nil, err
	}
	response, err := c.http.Do(request)
	if err != nil {
		c.switchServer(server, c.after(server))
		return 0, nil, err
	}
	reply, err = io.ReadAll(io.LimitReader(response.Body, operationBytesMax))
	err = errors.Join(err, response.Body.Close())
	if responder := response.Request.URL; err == nil && response.StatusCode < http.StatusInternalServerError {
		c.switchServer(server, responder.Scheme+"://"+responder.Host)
	} else {
		c.switchServer(server, c.after(server))
	}
	return response.StatusCode, reply, err
}

func (c *client) current() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.server
}

// switchServer moves to another server, unless a concurrent call has already done so.
func (c *client) switchServer(from, to string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.server == from {
		c.server = to
	}
}

func (c *client) after(server string) string {
	return c.urls[(slices.Index(c.urls, server)+1)%len(c.urls)]
}

// refusedTimeout is how long all connections may be refused before the command gives up. During an election, connections
// are not refused.
const refusedTimeout = 3 * time.Second

// failFastTransport cancels a command if no server is running. It is not safe for concurrent use.
type failFastTransport struct {
	http.RoundTripper
	since  time.Time // the start of the current series of refused connections; zero if there is none
	cancel context.CancelCauseFunc
}

// RoundTrip passes a request on and checks whether the connection was refused.
func (t *failFastTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	response, err := t.RoundTripper.RoundTrip(r)
	switch {
	case !errors.Is(err, syscall.ECONNREFUSED):
		t.since = time.Time{}
	case t.since.IsZero():
		t.since = time.Now()
	case time.Since(t.since) >= refusedTimeout:
		t.cancel(fmt.Errorf("no server is running: %w", err))
	}
	return response, err
}
