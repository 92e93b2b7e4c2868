package clerk

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/viewline/viewline/internal/access/grants"
	"github.com/viewline/viewline/internal/env"
	"github.com/viewline/viewline/internal/lograte"
	"github.com/viewline/viewline/internal/omit"
	"github.com/viewline/viewline/internal/route"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
)

// Clerk is a client of one cluster. Create it with Dial and release it with Close.
type Clerk struct {
	options             Options
	router              *route.Router
	env                 env.Env
	ofCommit, ofOutcome omit.Set
	id                  txn.ClerkID
	sequence, claims    atomic.Uint64
	limiter             *admissionLimiter
	ends                *endBatcher
	contention          contentionLevels
	cache               *cache
	slow                lograte.Limiter
	upgraded            sync.Map // shards known to support scans; see checkFeatures
	latencies           sync.Map // *commitLatency by shard
	placeholders        placeholderRefresher
	watches             watchCounts
	closed              atomic.Bool
}

// Dial connects to a cluster and returns once it has the shard map. ctx bounds only Dial, not the lifetime of the
// Clerk, and should have a deadline.
//
// Dial retries while no coordinator responds, so it may be called while the cluster is starting; see
// Options.RefusedTimeout. Errors are ErrOptions, ErrUnavailable, and ErrDenied if the cluster rejects the credentials.
// If every address belongs to another kind of server, Dial fails immediately and the error also matches
// ErrNoCoordinator. If the addresses belong to different clusters, it also matches ErrWrongCluster, unless
// Options.Cluster selects one.
func Dial(ctx context.Context, options Options) (*Clerk, error) {
	if err := options.Validate(); err != nil {
		return nil, err
	}
	options.setDefaults()
	if err := options.loadIdentity(); err != nil {
		return nil, err
	}
	router, err := route.Open(ctx, route.Options{
		Coordinators: options.Coordinators, Cluster: options.Cluster, Dial: options.dial(), Logger: options.Logger,
		RefusedTimeout: options.RefusedTimeout,
	})
	if refusal := (*route.Error)(nil); errors.As(err, &refusal) && refusal.Code == pb.Code_CODE_DENIED {
		return nil, deniedError(refusal)
	}
	if errors.Is(err, route.ErrNoCoordinator) {
		return nil, fmt.Errorf("%w: %w: %w", ErrUnavailable, ErrNoCoordinator, err)
	}
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrUnavailable, err)
	}
	return Over(router, options, 0, 0), nil
}

// Over returns a Clerk that uses and owns a Router; the connection options have no effect. It exists for the simulator,
// which also passes the rules of txn/commit and txn/terminate to disable. Other programs call Dial.
func Over(router *route.Router, options Options, ofCommit, ofOutcome omit.Set) *Clerk {
	options.setDefaults()
	c := &Clerk{
		options: options, router: router, env: router.Env(), ofCommit: ofCommit, ofOutcome: ofOutcome, limiter: newAdmissionLimiter(options.BackgroundMax, router),
		ends: newEndBatcher(router), id: env.ID(router.Env()), cache: newCache(options.CacheBytes), // the id must be unique
	}
	if user := options.user(); user != "" {
		mark := grants.Owner(user) // a user may commit or abort only transactions whose id has this prefix
		copy(c.id[:], mark[:])
	}
	c.claims.Store(router.Env().Uint64() >> 16) // 48 random bits, so that clerks rarely collide
	return c
}

// Close waits up to Options.DrainTimeout for the shards to receive the decision of every commit that has returned, and
// then closes all connections. Shards resolve the remaining transactions themselves. Close is idempotent.
func (c *Clerk) Close() error {
	c.closed.Store(true)
	c.limiter.close()
	if !c.router.Closed() {
		ctx, cancel := env.WithTimeout(context.Background(), c.env, c.options.DrainTimeout)
		defer cancel()
		env.Receive(ctx, c.env, c.limiter.idle)
		c.ends.flush(ctx)
	}
	err := c.router.Close()
	c.limiter.wake()
	return err
}

// Cluster returns the id of the cluster.
func (c *Clerk) Cluster() [16]byte { return c.router.Cluster() }

// ShardOf returns the shard that serves a key, according to the clerk's current map. The number is also the shard's
// group in package cluster and in `viewline status`.
func (c *Clerk) ShardOf(oid string) uint32 { return uint32(c.router.Map().Locate(oid)) }

// timestamp fetches a timestamp above every timestamp issued before the call.
func (c *Clerk) timestamp(ctx context.Context) (txn.Timestamp, error) {
	if c.closed.Load() {
		return 0, ErrClosed
	}
	timestamp, err := c.router.Timestamp(ctx)
	if err != nil {
		return 0, c.unavailable(ctx, err)
	}
	return timestamp, nil
}

// afterDelay calls a function after a delay, unless the clerk has been closed. The shards then finish the transaction.
func (c *Clerk) afterDelay(millis uint32, do func()) {
	c.env.AfterFunc(time.Duration(millis)*time.Millisecond, func() {
		if !c.router.Closed() {
			do()
		}
	})
}

// backoff sleeps for a random time up to limit. It returns the context's cause if the context ends first.
func (c *Clerk) backoff(ctx context.Context, most time.Duration) error {
	return env.Sleep(ctx, c.env, time.Duration(c.env.Uint64()%uint64(most))+1)
}

func (c *Clerk) unavailable(ctx context.Context, err error) error {
	if c.closed.Load() {
		return ErrClosed
	}
	if errors.Is(err, route.ErrDenied) { // the coordinator did respond
		return c.clientError(err)
	}
	if cause := context.Cause(ctx); cause != nil && !errors.Is(err, cause) {
		return fmt.Errorf("%w: %w (last: %w)", ErrUnavailable, cause, wrapOverload(err))
	}
	return fmt.Errorf("%w: %w", ErrUnavailable, wrapOverload(err))
}

// wrapOverload adds ErrOverloaded to an overload error of the router.
func wrapOverload(err error) error {
	if errors.Is(err, route.ErrOverloaded) {
		return fmt.Errorf("%w: %w", ErrOverloaded, err)
	}
	return err
}

// wrapCommitError is wrapOverload for a request of a commit. If the request reached no primary, the error also matches
// ErrUnavailable.
func wrapCommitError(err error) error {
	if route.Certain(err) && reachedNoPrimary(err) {
		return fmt.Errorf("%w: %w", ErrUnavailable, wrapOverload(err))
	}
	return wrapOverload(err)
}

// reachedNoPrimary reports whether a request failed because no primary accepted it.
func reachedNoPrimary(err error) bool {
	for _, reason := range []error{route.ErrNotConnected, route.ErrUnavailable, route.ErrNotPrimary, route.ErrDeadline} {
		if errors.Is(err, reason) {
			return true
		}
	}
	return false
}

// readPart is the request and response of one read at one shard.
type readPart struct {
	shard    txn.ShardID
	oids     []string
	sent     route.Sent
	response *pb.Response
	err      error
	received time.Time
}

// readAll sends a read to all shards of the keys in parallel and passes each response to handle, on the caller's
// goroutine. After a failover or a change of the map it retries until ctx ends.
func (c *Clerk) readAll(ctx context.Context, oids []string, request func([]string) *pb.Request, take func(*readPart) error) error {
	pause := c.options.BackoffMin
	for len(oids) > 0 {
		if c.closed.Load() {
			return ErrClosed
		}
		var again []string
		var reason error
		for _, p := range c.sendAll(ctx, c.split(oids), request) {
			switch {
			case p.err == nil:
				if err := take(p); err != nil {
					return err
				}
			case retryable(p.err):
				again, reason = append(again, p.oids...), p.err
			default:
				return c.clientError(p.err)
			}
		}
		if oids = again; len(oids) > 0 {
			if err := c.backoff(ctx, pause); err != nil {
				return c.unavailable(ctx, reason)
			}
			pause = min(2*pause, c.options.BackoffMax)
		}
	}
	return nil
}

func (c *Clerk) split(oids []string) []*readPart {
	current := c.router.Map()
	var parts []*readPart
	byShard := map[txn.ShardID]*readPart{}
	for _, oid := range oids {
		shard := current.Locate(oid)
		if byShard[shard] == nil {
			byShard[shard] = &readPart{shard: shard}
			parts = append(parts, byShard[shard])
		}
		byShard[shard].oids = append(byShard[shard].oids, oid)
	}
	return parts
}

// sendAll sends all parts and waits for their responses until ctx ends.
func (c *Clerk) sendAll(ctx context.Context, parts []*readPart, request func([]string) *pb.Request) []*readPart {
	var missing atomic.Int64
	missing.Store(int64(len(parts)))
	answered := make(chan struct{}, 1)
	deadline, _ := ctx.Deadline()
	for _, p := range parts {
		p.sent = c.router.Send(route.Call{Group: uint32(p.shard), Request: request(p.oids), Deadline: deadline, Resend: true, Paced: true},
			func(response *pb.Response, err error) {
				p.response, p.err, p.received = response, err, c.env.Now()
				if missing.Add(-1) == 0 { // wake the caller only once
					answered <- struct{}{}
				}
			})
	}
	if _, inTime := env.Receive(ctx, c.env, answered); !inTime {
		for _, p := range parts {
			p.sent.Cancel()
		}
		env.Receive(context.Background(), c.env, answered) // cancelled requests complete promptly
	}
	return parts
}

// retryable reports whether a retry of a read may succeed, possibly at another server.
func retryable(err error) bool {
	if errors.Is(err, route.ErrClosed) || errors.Is(err, route.ErrFull) {
		return false
	}
	var refusal *route.Error
	if !errors.As(err, &refusal) {
		return true
	}
	switch refusal.Code {
	case pb.Code_CODE_INVALID_ARGUMENT, pb.Code_CODE_LIMIT, pb.Code_CODE_WRONG_CLUSTER, pb.Code_CODE_VERSION,
		pb.Code_CODE_SNAPSHOT_TOO_OLD, pb.Code_CODE_INTERNAL, pb.Code_CODE_DENIED, pb.Code_CODE_STALE:
		return false
	default:
		return true
	}
}

// deniedError converts a server error with CODE_DENIED.
func deniedError(refusal *route.Error) error {
	if refusal.Unauthenticated {
		return fmt.Errorf("%w: %s", ErrUnauthenticated, refusal.Message)
	}
	return fmt.Errorf("%w: %s", ErrDenied, refusal.Message)
}

// clientError converts a non-retryable error of the router into an error of this package.
func (c *Clerk) clientError(err error) error {
	var refusal *route.Error
	switch {
	case errors.Is(err, route.ErrClosed):
		return ErrClosed
	case !errors.As(err, &refusal), errors.Is(err, route.ErrFull):
		return fmt.Errorf("%w: %w", ErrUnavailable, wrapOverload(err))
	case refusal.Code == pb.Code_CODE_SNAPSHOT_TOO_OLD && refusal.LimitName != "":
		return fmt.Errorf("%w: %w", ErrSnapshotTooOld, &txn.LimitError{Name: refusal.LimitName, Limit: refusal.Limit, Actual: refusal.Actual})
	case refusal.Code == pb.Code_CODE_SNAPSHOT_TOO_OLD: // older servers do not name the limit
		return fmt.Errorf("%w: %w", ErrSnapshotTooOld, err)
	case refusal.Code == pb.Code_CODE_LIMIT:
		return &txn.LimitError{Name: refusal.LimitName, Limit: refusal.Limit, Actual: refusal.Actual}
	case refusal.Code == pb.Code_CODE_DENIED:
		return deniedError(refusal)
	default:
		return fmt.Errorf("%w: %w", ErrRefused, err)
	}
}
