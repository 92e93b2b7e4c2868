package sessions

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/viewline/viewline/internal/base/ctxerr"
	"github.com/viewline/viewline/internal/base/env"
	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/replication/sessions/internal/table"
)

// Proposer submits an operation to the group, by whatever route it reaches the primary, and returns when the outcome
// is known or the context ends. A Client calls it concurrently, and calls it again with the same operation after
// replication.ErrNotPrimary and replication.ErrOutcomeUnknown.
//
// It makes one attempt. It must return an error that wraps replication.ErrOutcomeUnknown whenever this attempt or an
// earlier one may have reached the group: after a timeout, a broken connection or a malformed response. Errors of net,
// net/http and the context are treated like that without wrapping. Any other error means that the operation was
// certainly not executed.
type Proposer func(ctx context.Context, operation []byte) replication.Result

// Client executes each operation exactly once. It registers a session on first use, and a new one when the session was
// evicted or its window is blocked by requests with unknown outcomes. It starts no goroutines and needs no Close.
type Client struct {
	propose     Proposer
	options     ClientOptions
	slots       chan struct{} // semaphore for requests in flight
	registering chan struct{} // semaphore held while registering a session

	mu     sync.Mutex     // guards active
	active *clientSession // nil: no session is registered
}

// NewClient makes a client. Its error is an ErrOptions.
func NewClient(propose Proposer, options ClientOptions) (*Client, error) {
	if propose == nil {
		return nil, fmt.Errorf("%w: no proposer", ErrOptions)
	}
	if err := options.Validate(); err != nil {
		return nil, err
	}
	options = options.withDefaults()
	return &Client{
		propose: propose, options: options, slots: make(chan struct{}, options.InFlightMax), registering: make(chan struct{}, 1),
	}, nil
}

// Do executes an operation once. It retries until the outcome is known or ctx is done. The operation is copied; the
// Reply's value must not be modified.
//
// If the error is nil, the operation was executed. Otherwise it is either an *UnknownError, which can be passed to Ask,
// or an error for which replication.DidNotHappen is true: ErrNotSent, a rejection by the table, or the replicator's
// last rejection.
func (c *Client) Do(ctx context.Context, operation []byte) (Reply, error) {
	if err := acquire(ctx, c.slots); err != nil {
		return Reply{}, err
	}
	defer release(c.slots)
	for failures := 0; ; failures++ {
		r, err := c.newRequest(ctx, operation)
		if err != nil {
			return Reply{}, err
		}
		verdict, response, err := c.proposeWithRetry(ctx, &retryState{}, table.StatusExecuted, r.operation)
		if verdict == verdictUnknown {
			r.abandon()
			return Reply{}, r.unknownError(err)
		}
		r.close()
		if verdict == verdictExecuted {
			return replyOf(response), nil
		}
		if !errors.Is(err, ErrSessionDropped) {
			return Reply{}, err
		}
		// No attempt was or will be executed, so the operation may be retried in a new session.
		c.retire(r.session)
		if ended := env.Sleep(ctx, env.Machine(), c.options.backoff(failures)); ended != nil {
			return Reply{}, fmt.Errorf("%w: %w", err, ended)
		}
	}
}

// Ask resolves an unknown outcome, and executes the request if it has not been executed. It retries until the outcome
// is known or ctx is done. Its error is an *UnknownError.
func (c *Client) Ask(ctx context.Context, unknown *UnknownError) (Reply, error) {
	again := *unknown
	if acquire(ctx, c.slots) != nil {
		again.Err = ctxerr.Cause(ctx)
		return Reply{}, &again
	}
	defer release(c.slots)
	verdict, response, err := c.proposeWithRetry(ctx, &retryState{unknown: true}, table.StatusExecuted, unknown.Operation)
	if verdict == verdictExecuted {
		request{session: unknown.session, number: unknown.Request}.close()
		return replyOf(response), nil
	}
	again.Err = err
	return Reply{}, &again
}

// proposeWithRetry proposes an operation until the verdict is final or ctx is done.
func (c *Client) proposeWithRetry(ctx context.Context, state *retryState, success table.Status, operation []byte) (verdict, table.Result, error) {
	var last error
	for failures := 0; ctx.Err() == nil; failures++ {
		verdict, response, err := state.classify(success, c.propose(ctx, operation))
		if verdict != verdictRetry {
			return verdict, response, err
		}
		last = err
		if env.Sleep(ctx, env.Machine(), c.options.backoff(failures)) != nil {
			break
		}
	}
	err := ctxerr.Cause(ctx)
	if last != nil {
		err = fmt.Errorf("%w: %w", last, err)
	} else if !state.unknown {
		err = notSent(ctx)
	}
	return state.finalVerdict(), table.Result{}, err
}

// newRequest assigns an operation a number in the client's session. An error means that the operation was not executed.
func (c *Client) newRequest(ctx context.Context, operation []byte) (request, error) {
	for {
		l, err := c.session(ctx)
		if err != nil {
			return request{}, err
		}
		r, wait, ok := l.take(operation)
		if ok {
			return r, nil
		}
		if wait == nil {
			c.retire(l)
			continue
		}
		select {
		case <-wait:
		case <-ctx.Done():
			return request{}, notSent(ctx)
		}
	}
}

// session returns the client's session, and registers one if there is none. Only one goroutine at a time registers.
func (c *Client) session(ctx context.Context) (*clientSession, error) {
	if l := c.current(); l != nil {
		return l, nil
	}
	if err := acquire(ctx, c.registering); err != nil {
		return nil, err
	}
	defer release(c.registering)
	if l := c.current(); l != nil {
		return l, nil
	}
	nonce := c.options.Rand()
	// An attempt whose response is lost creates a session that is never used. The table eventually evicts it.
	verdict, response, err := c.proposeWithRetry(ctx, &retryState{}, table.StatusRegistered, table.Register(nonce))
	switch {
	case verdict == verdictExecuted:
		l := &clientSession{id: response.Session, nonce: nonce, window: newRequestWindow(response.Window)}
		c.mu.Lock()
		defer c.mu.Unlock()
		c.active = l
		return l, nil
	case replication.DidNotHappen(err):
		return nil, fmt.Errorf("%w: no session: %w", ErrNotSent, err)
	}
	// The session may have been created, but the request was certainly not executed.
	return nil, fmt.Errorf("%w: no session: %s", notSent(ctx), err.Error())
}

func (c *Client) current() *clientSession {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.active
}

// retire makes the next request register a new session, if this one is still in use.
func (c *Client) retire(l *clientSession) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.active == l {
		c.active = nil
	}
}

// acquire acquires a slot of a semaphore.
func acquire(ctx context.Context, semaphore chan<- struct{}) error {
	select {
	case semaphore <- struct{}{}:
		return nil
	case <-ctx.Done():
		return notSent(ctx)
	}
}

func release(semaphore <-chan struct{}) { <-semaphore }

func notSent(ctx context.Context) error { return fmt.Errorf("%w: %w", ErrNotSent, ctxerr.Cause(ctx)) }

func replyOf(response table.Result) Reply {
	return Reply{
		Op: replication.OpNumber(response.Op), Value: response.Reply, Dropped: response.Status == table.StatusReplyDropped,
	}
}
