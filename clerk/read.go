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
)

// readPart is the request and response of one read at one shard.
type readPart struct {
	shard    txn.ShardID
	oids     []string
	sent     route.Sent
	response *pb.Response
	err      error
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
	parts := make([]*readPart, 0, min(len(oids), 2))
	for i, oid := range oids {
		shard := current.Locate(oid)
		if pos := slices.IndexFunc(parts, func(p *readPart) bool { return p.shard == shard }); pos >= 0 {
			parts[pos].oids = append(parts[pos].oids, oid)
		} else {
			parts = append(parts, &readPart{shard: shard, oids: oids[i : i+1 : i+1]})
		}
	}
	return parts
}

// sendAll sends all parts and waits for their responses until ctx ends.
func (c *Clerk) sendAll(ctx context.Context, parts []*readPart, request func([]string) *pb.Request) []*readPart {
	if len(parts) == 0 {
		return nil
	}
	var missing atomic.Int64
	missing.Store(int64(len(parts)))
	answered := make(chan struct{}, 1)
	deadline, _ := ctx.Deadline()
	for _, p := range parts {
		p.sent = c.router.Send(route.Call{Group: uint32(p.shard), Request: request(p.oids), Deadline: deadline, Resend: true, Paced: true},
			func(response *pb.Response, err error) {
				p.response, p.err = response, err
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
