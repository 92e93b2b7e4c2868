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
	options Options
	router  *route.Router
	env     env.Env
	// Omitted rules.
	ofCommit, ofOutcome omit.Set
	id                  txn.ClerkID
	sequence, claims    atomic.Uint64
	room                *room
	endings             *endings
	contended           contended
	cache               *cache
	slow                lograte.Limiter
	upgraded            sync.Map // the shards that have answered a scan: see ensureKnown
	ways                sync.Map // *ways, by shard
	earlier             earlierStamps
	watches             watchCounts
	closed              atomic.Bool
}

// Dial connects to a cluster and returns when it has the cluster's shard map. ctx limits only Dial, not the life of
// the Clerk; pass one with a deadline.
//
// While no coordinator answers, Dial keeps trying, so it may be called while the cluster is still starting; see
// Options.RefusedTimeout. It returns ErrOptions, ErrUnavailable, or ErrDenied if the cluster does not let this caller in. If every address belongs to some other server,
// it fails at once, and the error is also ErrNoCoordinator. If the addresses belong to different clusters, it is also ErrWrongCluster,
// unless Options.Cluster selects one.
func Dial(ctx context.Context, options Options) (*Clerk, error) {
	if err := options.Validate(); err != nil {
		return nil, err
	}
	options.setDefaults()
	if err := options.secure(); err != nil {
		return nil, err
	}
	router, err := route.Open(ctx, route.Options{
		Coordinators: options.Coordinators, Cluster: options.Cluster, Dial: options.dial(), Logger: options.Logger,
		RefusedTimeout: options.RefusedTimeout,
	})
	if refusal := (*route.Error)(nil); errors.As(err, &refusal) && refusal.Code == pb.Code_CODE_DENIED {
		return nil, denied(refusal)
	}
	if errors.Is(err, route.ErrNoCoordinator) {
		return nil, fmt.Errorf("%w: %w: %w", ErrUnavailable, ErrNoCoordinator, err)
	}
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrUnavailable, err)
	}
	return Over(router, options, 0, 0), nil
}

// Over returns a clerk that uses a Router, and closes it at the end; options for the connection have no effect. The
// simulator uses it, also without some rules of txn/commit and of txn/terminate; other programs call Dial.
func Over(router *route.Router, options Options, ofCommit, ofOutcome omit.Set) *Clerk {
	options.setDefaults()
	c := &Clerk{
		options: options, router: router, env: router.Env(), ofCommit: ofCommit, ofOutcome: ofOutcome, room: newRoom(options.BackgroundMax, router),
		endings: newEndings(router), id: env.ID(router.Env()), cache: newCache(options.CacheBytes), // no two clerks may ever have the same
	}
	if user := options.user(); user != "" {
		mark := grants.Owner(user) // the shards let a user decide about transactions with its mark only
		copy(c.id[:], mark[:])
	}
	c.claims.Store(router.Env().Uint64() >> 16) // probably no other clerk's: 48 bits
	return c
}

// Close waits, for at most Options.DrainTimeout, until the shards know the outcome of every commit that has
// returned, and then closes all connections. Shards that were not told by then find out by themselves. Closing
// twice is harmless.
func (c *Clerk) Close() error {
	c.closed.Store(true)
	c.room.close()
	if !c.router.Closed() {
		ctx, cancel := env.WithTimeout(context.Background(), c.env, c.options.DrainTimeout)
		defer cancel()
		env.Receive(ctx, c.env, c.room.idle)
		c.endings.flush(ctx)
	}
	err := c.router.Close()
	c.room.wake()
	return err
}

// Cluster returns the id of the cluster.
func (c *Clerk) Cluster() [16]byte { return c.router.Cluster() }

// ShardOf returns the shard that serves an object, according to the newest map this clerk has seen. Package cluster
// and `viewline status` call the shard's group by the same number.
func (c *Clerk) ShardOf(oid string) uint32 { return uint32(c.router.Map().Locate(oid)) }

// timestamp fetches a timestamp that is larger than every timestamp used before the call.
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

// after calls a function after a delay, unless the clerk's connections are closed by then. The shards finish the
// rest in that case.
func (c *Clerk) after(millis uint32, do func()) {
	c.env.AfterFunc(time.Duration(millis)*time.Millisecond, func() {
		if !c.router.Closed() {
			do()
		}
	})
}

// pause waits for a random time up to most. It returns the context's cause if that ended first.
func (c *Clerk) pause(ctx context.Context, most time.Duration) error {
	return env.Sleep(ctx, c.env, time.Duration(c.env.Uint64()%uint64(most))+1)
}

func (c *Clerk) unavailable(ctx context.Context, err error) error {
	if c.closed.Load() {
		return ErrClosed
	}
	if errors.Is(err, route.ErrDenied) { // the coordinator has answered
		return c.refused(err)
	}
	if cause := context.Cause(ctx); cause != nil && !errors.Is(err, cause) {
		return fmt.Errorf("%w: %w (last: %w)", ErrUnavailable, cause, crowded(err))
	}
	return fmt.Errorf("%w: %w", ErrUnavailable, crowded(err))
}

// crowded adds ErrOverloaded to an overload error of the router.
func crowded(err error) error {
	if errors.Is(err, route.ErrOverloaded) {
		return fmt.Errorf("%w: %w", ErrOverloaded, err)
	}
	return err
}

// named is crowded for one part of a commit. If the part reached no primary, the error is also ErrUnavailable.
func named(err error) error {
	if route.Certain(err) && unserved(err) {
		return fmt.Errorf("%w: %w", ErrUnavailable, crowded(err))
	}
	return crowded(err)
}

// unserved reports whether a request failed because no primary accepted it.
func unserved(err error) bool {
	for _, reason := range []error{route.ErrNotConnected, route.ErrUnavailable, route.ErrNotPrimary, route.ErrDeadline} {
		if errors.Is(err, reason) {
			return true
		}
	}
	return false
}

// part is the request of one read to one shard, and its answer.
type part struct {
	shard    txn.ShardID
	oids     []string
	sent     route.Sent
	response *pb.Response
	err      error
	answered time.Time
}

// readAll asks all shards concerned in parallel and passes each answer to take, in the caller's goroutine. If the
// primary of a shard has changed, or objects have moved to another shard, readAll asks again until ctx ends.
func (c *Clerk) readAll(ctx context.Context, oids []string, request func([]string) *pb.Request, take func(*part) error) error {
	pause := c.options.BackoffMin
	for len(oids) > 0 {
		if c.closed.Load() {
			return ErrClosed
		}
		var again []string
		var reason error
		for _, p := range c.askAll(ctx, c.split(oids), request) {
			switch {
			case p.err == nil:
				if err := take(p); err != nil {
					return err
				}
			case askAgain(p.err):
				again, reason = append(again, p.oids...), p.err
			default:
				return c.refused(p.err)
			}
		}
		if oids = again; len(oids) > 0 {
			if err := c.pause(ctx, pause); err != nil {
				return c.unavailable(ctx, reason)
			}
			pause = min(2*pause, c.options.BackoffMax)
		}
	}
	return nil
}

func (c *Clerk) split(oids []string) []*part {
	current := c.router.Map()
	var parts []*part
	byShard := map[txn.ShardID]*part{}
	for _, oid := range oids {
		shard := current.Locate(oid)
		if byShard[shard] == nil {
			byShard[shard] = &part{shard: shard}
			parts = append(parts, byShard[shard])
		}
		byShard[shard].oids = append(byShard[shard].oids, oid)
	}
	return parts
}

// askAll sends all parts and waits for their answers, until ctx ends.
func (c *Clerk) askAll(ctx context.Context, parts []*part, request func([]string) *pb.Request) []*part {
	var missing atomic.Int64
	missing.Store(int64(len(parts)))
	answered := make(chan struct{}, 1)
	deadline, _ := ctx.Deadline()
	for _, p := range parts {
		p.sent = c.router.Send(route.Call{Group: uint32(p.shard), Request: request(p.oids), Deadline: deadline, Resend: true, Paced: true},
			func(response *pb.Response, err error) {
				p.response, p.err, p.answered = response, err, c.env.Now()
				if missing.Add(-1) == 0 { // the caller wakes up once
					answered <- struct{}{}
				}
			})
	}
	if _, inTime := env.Receive(ctx, c.env, answered); !inTime {
		for _, p := range parts {
			p.sent.GiveUp()
		}
		env.Receive(context.Background(), c.env, answered) // the answers arrive soon now, with what is known
	}
	return parts
}

// askAgain reports whether a read may succeed when it is repeated, perhaps at another server.
func askAgain(err error) bool {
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

// denied translates a refusal with CODE_DENIED.
func denied(refusal *route.Error) error {
	if refusal.Unauthenticated {
		return fmt.Errorf("%w: %s", ErrUnauthenticated, refusal.Message)
	}
	return fmt.Errorf("%w: %s", ErrDenied, refusal.Message)
}

// refused translates a final refusal into an error of this package.
func (c *Clerk) refused(err error) error {
	var refusal *route.Error
	switch {
	case errors.Is(err, route.ErrClosed):
		return ErrClosed
	case !errors.As(err, &refusal), errors.Is(err, route.ErrFull):
		return fmt.Errorf("%w: %w", ErrUnavailable, crowded(err))
	case refusal.Code == pb.Code_CODE_SNAPSHOT_TOO_OLD && refusal.LimitName != "":
		return fmt.Errorf("%w: %w", ErrSnapshotTooOld, &txn.LimitError{Name: refusal.LimitName, Limit: refusal.Limit, Actual: refusal.Actual})
	case refusal.Code == pb.Code_CODE_SNAPSHOT_TOO_OLD: // of an older server
		return fmt.Errorf("%w: %w", ErrSnapshotTooOld, err)
	case refusal.Code == pb.Code_CODE_LIMIT:
		return &txn.LimitError{Name: refusal.LimitName, Limit: refusal.Limit, Actual: refusal.Actual}
	case refusal.Code == pb.Code_CODE_DENIED:
		return denied(refusal)
	default:
		return fmt.Errorf("%w: %w", ErrRefused, err)
	}
}
