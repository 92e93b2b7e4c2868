//go:build e2e

package programs

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	mathrand "math/rand/v2"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"strings"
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
	if c.StallEvery > 0 && mathrand.IntN(c.StallEvery) == 0 {
		time.Sleep(c.Stall)
	}
	c.thoughtUntil = time.Now()
}

func (c *call) rounds() [][]string {
	return slices.Collect(slices.Chunk(c.keys, (c.Reads+c.Rounds-1)/c.Rounds))
}

// newValue returns a unique value that begins with the current time.
func newValue() string { return fmt.Sprint(time.Now().UnixMicro(), "/", rand.Text()[:10]) }

// writes returns the keys that a run writes, given the values of the call's keys.
func (c *call) writes(values []string) (keys []string) {
	if c.skipsWrites {
		return nil
	}
	for i, key := range c.keys[:c.Writes] {
		text, _, _ := strings.Cut(values[i], "/")
		written, _ := strconv.ParseInt(text, 10, 64) // an absent key yields 0, and so is stale
		if time.Since(time.UnixMicro(written)) >= c.StaleAfter {
			keys = append(keys, key)
		}
	}
	return keys
}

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
	case call.isReader:
		return c.view(ctx, call)
	case c.wrapped || call.index == 0:
		return c.Update(ctx, func(tx *clerk.Txn) error { return transact(ctx, tx, call) })
	case call.index == 1:
		return c.Update(ctx, func(tx *clerk.Txn) error { return transact(ctx, tx, call) })
	default:
		return c.Update(ctx, func(tx *clerk.Txn) error { return transact(ctx, tx, call) })
	}
}

func (c clerkClient) view(ctx context.Context, call *call) error {
	if call.Reads == 1 && call.Scan == 0 {
		if _, err := c.Get(ctx, call.keys[0]); !errors.Is(err, clerk.ErrNotFound) {
			return err
		}
		return nil
	}
	return c.View(ctx, func(snapshot *clerk.Snapshot) error {
		_, err := read(ctx, snapshot, call)
		return err
	})
}

// source is a transaction or a snapshot.
type source interface {
	GetMulti(context.Context, ...string) ([]clerk.Value, error)
	Scan(context.Context, clerk.Range, clerk.ScanOptions) iter.Seq2[clerk.Object, error]
}

// read performs the reads and the scan of a call, and returns the values of its keys.
func read(ctx context.Context, from source, call *call) (values []string, _ error) {
	for _, keys := range call.rounds() {
		found, err := from.GetMulti(ctx, keys...)
		if err != nil {
			return nil, err
		}
		for _, value := range found {
			values = append(values, string(value.Bytes))
		}
	}
	if call.Scan > 0 {
		for _, err := range from.Scan(ctx, call.scanned, clerk.ScanOptions{}) {
			if err != nil {
				return nil, err
			}
		}
	}
	return values, nil
}

func transact(ctx context.Context, tx *clerk.Txn, call *call) error {
	values, err := read(ctx, tx, call)
	if err != nil {
		return err
	}
	call.think()
	for _, key := range call.writes(values) {
		err = errors.Join(err, tx.Put(key, []byte(newValue())))
	}
	return err
}

// gatewayRoundTrip is the distance between an HTTP client and its gateway.
const gatewayRoundTrip = 200 * time.Microsecond

// httpClient follows docs/guide/HTTP.md.
type httpClient struct {
	*gateway.Gateway
	// expectsContention makes a first run ask for a turn too, if its function expects to write.
	expectsContention bool
}

func (c httpClient) close() { c.Close() }

type object = map[string]any

type httpResponse struct {
	At, Seen, Turn, Code, Message string
	Keys                          []struct{ Value string }
}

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
	if c.expectsContention && call.expectsWrites() {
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
	var requests []object
	for _, keys := range call.rounds() {
		requests = append(requests, object{"keys": keys})
	}
	if call.Scan > 0 {
		requests = append(requests, object{"ranges": []object{{"from": call.scanned.From, "to": call.scanned.To}}})
	}
	var seen, values []string
	for i, request := range requests {
		response, err := c.post(ctx, "/v1/read", turn, request)
		if err != nil {
			return turn, err
		}
		if i+1 < len(requests) {
			requests[i+1]["at"] = response.At
		}
		turn = response.Turn
		seen = append(seen, response.Seen)
		for _, key := range response.Keys {
			values = append(values, key.Value)
		}
	}
	if call.think(); ctx.Err() != nil {
		return turn, ctx.Err()
	}
	var writes []object
	for _, key := range call.writes(values) {
		writes = append(writes, object{"op": "put", "key": key, "value": newValue()})
	}
	if len(writes) == 0 { // reads of one snapshot need no commit
		return turn, nil
	}
	if turn != "" {
		seen = append(seen, turn)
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
