//go:build e2e

package programs

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"sync"
	"time"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cmd/viewline/internal/gateway"
)

// call is a job in progress.
type call struct {
	job
	runs int
	// thoughtUntil is when its function last stopped thinking.
	thoughtUntil time.Time
}

func (c *call) think() {
	c.runs++
	time.Sleep(c.Think)
	c.thoughtUntil = time.Now()
}

func (c *call) rounds() [][]string { return slices.Collect(slices.Chunk(c.keys, c.Reads/c.Rounds)) }

// client runs calls. Its errors match clerk.ErrOverloaded and clerk.ErrOutcomeUnknown as those of a clerk do.
type client interface {
	run(context.Context, *call) error
	close()
}

type clerkClient struct {
	*clerk.Clerk
	wrapped bool
}

func (c clerkClient) close() { _ = c.Close() } // it fails only for a closed connection

// run gives each function a literal of its own, as a program does, unless it has a wrapper.
func (c clerkClient) run(ctx context.Context, call *call) error {
	switch {
	case c.wrapped || call.index == 0:
		return c.Update(ctx, func(tx *clerk.Txn) error { return transact(ctx, tx, call) })
	case call.index == 1:
		return c.Update(ctx, func(tx *clerk.Txn) error { return transact(ctx, tx, call) })
	default:
		return c.Update(ctx, func(tx *clerk.Txn) error { return transact(ctx, tx, call) })
	}
}

func transact(ctx context.Context, tx *clerk.Txn, call *call) (err error) {
	for _, keys := range call.rounds() {
		if _, err := tx.GetMulti(ctx, keys...); err != nil {
			return err
		}
	}
	call.think()
	for _, key := range call.keys[:call.Writes] {
		err = errors.Join(err, tx.Put(key, []byte(rand.Text())))
	}
	return err
}

// gatewayRoundTrip is the distance between an HTTP client and its gateway.
const gatewayRoundTrip = 200 * time.Microsecond

// httpClient follows docs/guide/HTTP.md.
type httpClient struct {
	*gateway.Gateway
	// expectsContention makes a first run ask for a turn too.
	expectsContention bool
}

func (c httpClient) close() { c.Close() }

type object = map[string]any

type httpResponse struct{ At, Seen, Turn, Code, Message string }

var errConflict = errors.New("conflict")

func (c httpClient) post(ctx context.Context, path, turn string, body object) (response httpResponse, err error) {
	if ctx.Err() != nil {
		return response, ctx.Err()
	}
	text, _ := json.Marshal(body) // it has only strings
	request := httptest.NewRequestWithContext(ctx, http.MethodPost, "http://localhost"+path, bytes.NewReader(text))
	if turn != "" {
		request.Header.Set("Viewline-Turn", turn)
	}
	if deadline, limited := ctx.Deadline(); limited {
		request.Header.Set("Viewline-Timeout", max(time.Until(deadline)-gatewayRoundTrip, 1).String())
	}
	time.Sleep(gatewayRoundTrip)
	recorder := httptest.NewRecorder()
	c.ServeHTTP(recorder, request)
	if err := json.Unmarshal(recorder.Body.Bytes(), &response); err != nil || response.Code == "" {
		return response, err
	}
	classes := map[string]error{
		"conflict": errConflict, "snapshot_too_old": errConflict,
		"overloaded": clerk.ErrOverloaded, "outcome_unknown": clerk.ErrOutcomeUnknown,
	}
	return response, errors.Join(classes[response.Code], errors.New(response.Message))
}

func (c httpClient) run(ctx context.Context, call *call) (err error) {
	turn := ""
	if c.expectsContention {
		turn = "new"
	}
	for turn, err = c.runOnce(ctx, call, turn); errors.Is(err, errConflict); {
		turn, err = c.runOnce(ctx, call, cmp.Or(turn, "new"))
	}
	if turn != "" && turn != "new" {
		_, _ = c.post(context.WithoutCancel(ctx), "/v1/release", turn, nil) // if it fails, the turn expires
	}
	return err
}

// runOnce returns the turn that remains.
func (c httpClient) runOnce(ctx context.Context, call *call, turn string) (string, error) {
	var seen []string
	request := object{}
	for _, keys := range call.rounds() {
		request["keys"] = keys
		response, err := c.post(ctx, "/v1/read", turn, request)
		if err != nil {
			return turn, err
		}
		request["at"], turn, seen = response.At, response.Turn, append(seen, response.Seen)
	}
	if call.think(); ctx.Err() != nil {
		return turn, ctx.Err()
	}
	if turn != "" {
		seen = append(seen, turn)
	}
	var writes []object
	for _, key := range call.keys[:call.Writes] {
		writes = append(writes, object{"op": "put", "key": key, "value": rand.Text()})
	}
	response, err := c.post(ctx, "/v1/commit", "", object{"seen": seen, "writes": writes})
	return response.Turn, err
}

// link carries the requests of all clients, one after another. It stands for any resource that they share.
type link struct {
	perByte time.Duration
	mu      sync.Mutex
	free    time.Time
}

type linkConn struct {
	net.Conn
	link *link
}

func (c linkConn) Write(data []byte) (int, error) {
	c.link.mu.Lock()
	wait := max(time.Until(c.link.free), 0) + time.Duration(len(data))*c.link.perByte
	c.link.free = time.Now().Add(wait)
	c.link.mu.Unlock()
	time.Sleep(wait)
	return c.Conn.Write(data)
}
