package gateway

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/base/ctxerr"
)

const (
	clerksMax = 256
	// dialsMax limits the handshakes that callers with invalid tokens can cause at once.
	dialsMax         = 16
	clerkIdleTimeout = 5 * time.Minute
)

// pool has one clerk for each token in use.
type pool struct {
	options    clerk.Options
	timeout    time.Duration
	capacity   int
	dials      chan struct{} // a semaphore
	ctx        context.Context
	cancel     context.CancelFunc
	background sync.WaitGroup // the sweeper, dials and closes

	mu        sync.Mutex
	entries   map[string]*poolEntry // by token
	connected int                   // entries that have a clerk
}

// poolEntry is a clerk, or a dial in flight.
type poolEntry struct {
	token string
	ready chan struct{} // closed when clerk or err is set
	clerk *clerk.Clerk
	err   error
	// The fields below are guarded by pool.mu.
	calls    int
	lastUsed time.Time
	cancels  bool // a cancellation has needed it; see cancelClerksMax
}

func newPool(options clerk.Options, timeout time.Duration) *pool {
	p := &pool{options: options, timeout: timeout, capacity: clerksMax, dials: make(chan struct{}, dialsMax), entries: map[string]*poolEntry{}}
	p.ctx, p.cancel = context.WithCancel(context.Background())
	p.background.Go(p.sweep)
	return p
}

// acquire returns the entry of a token, with a clerk that stays open until release.
func (p *pool) acquire(ctx context.Context, token string, cancels bool) (*poolEntry, error) {
	p.mu.Lock()
	e := p.entries[token]
	if e == nil {
		if p.ctx.Err() != nil {
			p.mu.Unlock()
			return nil, clerk.ErrClosed
		}
		if len(p.entries)-p.connected >= connectionsMax { // dials outlive the requests that started them
			p.mu.Unlock()
			return nil, errorf(codeOverloaded, "%d new tokens are waiting for a connection to the cluster", connectionsMax)
		}
		e = &poolEntry{token: token, ready: make(chan struct{})}
		p.entries[token] = e
		p.background.Go(func() { p.connect(e) })
	}
	e.calls++
	e.cancels = e.cancels || cancels
	p.mu.Unlock()
	var err error
	select {
	case <-e.ready:
		err = e.err
	case <-ctx.Done():
		err = ctxerr.Cause(ctx)
	}
	if err != nil {
		p.release(e)
		return nil, err
	}
	return e, nil
}

// retain keeps the clerk of an acquired entry open until another release.
func (p *pool) retain(e *poolEntry) {
	p.mu.Lock()
	defer p.mu.Unlock()
	e.calls++
}

func (p *pool) release(e *poolEntry) {
	p.mu.Lock()
	defer p.mu.Unlock()
	e.calls--
	e.lastUsed = time.Now()
}

// connect dials an entry's clerk. It evicts another only after the cluster has accepted the token, so that invalid
// tokens cannot displace valid ones.
func (p *pool) connect(e *poolEntry) {
	defer close(e.ready)
	c, err := p.dial(e.token)
	p.mu.Lock()
	defer p.mu.Unlock()
	if err != nil {
		e.err = err
		delete(p.entries, e.token)
		return
	}
	e.clerk = c
	p.connected++
	if p.ctx.Err() != nil {
		e.err = clerk.ErrClosed
		p.evict(e)
	} else if p.connected > p.capacity {
		if oldest := p.leastRecentlyUsed(); oldest != nil {
			p.evict(oldest)
		} else if !e.cancels || p.connected > p.capacity+cancelClerksMax {
			e.err = errorf(codeOverloaded, "the limit of %d tokens with requests in flight is reached", p.capacity)
			p.evict(e)
		}
	}
}

func (p *pool) dial(token string) (*clerk.Clerk, error) {
	ctx, cancel := context.WithTimeout(p.ctx, p.timeout)
	defer cancel()
	select {
	case p.dials <- struct{}{}:
		defer func() { <-p.dials }()
	case <-ctx.Done():
		return nil, fmt.Errorf("%w: waiting to connect: %w", clerk.ErrUnavailable, ctxerr.Cause(ctx))
	}
	options := p.options
	options.Token = token
	// Clients get their reads from snapshots. A Txn only takes turns and validates, so its runs need not see one state.
	options.Concurrency = clerk.Speculative
	return clerk.Dial(ctx, options)
}

// leastRecentlyUsed returns the entry whose clerk has been idle longest, or nil. The caller holds mu.
func (p *pool) leastRecentlyUsed() (oldest *poolEntry) {
	for _, e := range p.entries {
		if e.clerk != nil && e.calls == 0 && (oldest == nil || e.lastUsed.Before(oldest.lastUsed)) {
			oldest = e
		}
	}
	return oldest
}

// evict removes an entry that has a clerk, and closes the clerk in the background. The caller holds mu.
func (p *pool) evict(e *poolEntry) {
	delete(p.entries, e.token)
	p.connected--
	p.background.Go(func() { _ = e.clerk.Close() }) // the shards resolve what Close cannot deliver
}

// sweep evicts idle clerks, and all clerks when the pool is closed.
func (p *pool) sweep() {
	ticker := time.NewTicker(clerkIdleTimeout / 5)
	defer ticker.Stop()
	for closed := false; !closed; {
		select {
		case <-ticker.C:
		case <-p.ctx.Done():
			closed = true
		}
		p.mu.Lock()
		for _, e := range p.entries {
			if e.clerk != nil && (closed || e.calls == 0 && time.Since(e.lastUsed) >= clerkIdleTimeout) {
				p.evict(e)
			}
		}
		p.mu.Unlock()
	}
}

func (p *pool) close() {
	p.mu.Lock()
	p.cancel()
	p.mu.Unlock()
	p.background.Wait()
}
