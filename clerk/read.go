package clerk

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"

	"github.com/viewline/viewline/internal/env"
	"github.com/viewline/viewline/internal/route"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
	"github.com/viewline/viewline/txn/commit"
)

// readRound is a set of requests to different shards, for which a caller waits together.
type readRound struct {
	parts      []readPart
	first      [2]readPart // initial storage of parts
	missing    atomic.Int64
	answered   chan struct{} // receives a value when no response is missing
	onHeld     route.HoldObserver
	onResponse func(*readPart) // if set, it is called on the goroutine that completes a part
}

// readPart is the request and response of one read at one shard.
type readPart struct {
	round     *readRound
	shard     txn.ShardID
	oids      []string
	validated *commit.Part // replaces oids in a commit without writes
	sent      route.Sent
	response  *pb.Response
	err       error
}

// Complete implements route.Receiver.
func (p *readPart) Complete(response *pb.Response, err error) {
	p.response, p.err = response, err
	if p.round.onResponse != nil {
		p.round.onResponse(p)
	}
	if p.round.missing.Add(-1) == 0 {
		p.round.answered <- struct{}{}
	}
}

// readAll sends a read to all shards of the keys in parallel and passes each response to handle, on the caller's
// goroutine. After a failover or a change of the map it retries until ctx ends. The router may retain oids.
func (c *Clerk) readAll(ctx context.Context, oids []string, request func([]string) *pb.Request, take func(*readPart) error) error {
	return c.readAllNotifying(ctx, oids, nil, request, take)
}

// readAllNotifying is readAll with a route.Call.OnHeld.
func (c *Clerk) readAllNotifying(
	ctx context.Context, oids []string, onHeld route.HoldObserver,
	request func([]string) *pb.Request, take func(*readPart) error,
) error {
	pause := c.options.BackoffMin
	for len(oids) > 0 {
		if c.closed.Load() {
			return ErrClosed
		}
		var again []string
		var reason error
		round := c.split(oids)
		round.onHeld = onHeld
		c.sendAll(ctx, round, request)
		for i := range round.parts {
			switch p := &round.parts[i]; {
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

// split returns a round with one part for each shard of the keys, or several if its keys exceed one request.
func (c *Clerk) split(oids []string) *readRound {
	current, round := c.router.Map(), &readRound{}
	round.parts = round.first[:0]
	for i, oid := range oids {
		shard := current.Locate(oid)
		pos := slices.IndexFunc(round.parts, func(p readPart) bool {
			return p.shard == shard && len(p.oids) < txn.KeysMax
		})
		if pos < 0 {
			pos, round.parts = len(round.parts), append(round.parts, readPart{shard: shard})
		}
		round.parts[pos].oids = appendShared(round.parts[pos].oids, oids, i)
	}
	return round
}

// appendShared appends all[i] to a selection of earlier elements. The result shares the memory of all as long as the
// selected elements are adjacent.
func appendShared[T any](selected, all []T, i int) []T {
	if start := i - len(selected); start == i || &selected[0] == &all[start] {
		return all[start : i+1 : i+1]
	}
	return append(selected, all[i])
}

// sendAll sends all parts and waits for their responses until ctx ends.
func (c *Clerk) sendAll(ctx context.Context, round *readRound, request func([]string) *pb.Request) {
	if len(round.parts) == 0 {
		return
	}
	round.missing.Store(int64(len(round.parts)))
	round.answered = make(chan struct{}, 1)
	deadline, _ := ctx.Deadline()
	for i := range round.parts {
		p := &round.parts[i]
		p.round = round
		p.sent = c.router.Start(route.Call{
			Group: uint32(p.shard), Request: request(p.oids), Keys: p.oids, Part: p.validated,
			Deadline: deadline, Resend: true, Paced: true, OnHeld: round.onHeld,
		}, p)
	}
	if _, inTime := env.Receive(ctx, c.env, round.answered); !inTime {
		for i := range round.parts {
			round.parts[i].sent.Cancel()
		}
		env.Receive(context.Background(), c.env, round.answered) // cancelled requests complete promptly
	}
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
