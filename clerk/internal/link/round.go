package link

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"

	"github.com/viewline/viewline/clerk/internal/workset"
	"github.com/viewline/viewline/internal/base/env"
	"github.com/viewline/viewline/internal/parts/callopt"
	"github.com/viewline/viewline/internal/parts/route"
	"github.com/viewline/viewline/internal/parts/wire"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
)

// Round is a set of requests to different shards, for which a caller waits together.
type Round struct {
	Parts      []Part
	first      [2]Part // initial storage of Parts
	missing    atomic.Int64
	answered   chan struct{} // receives a value when no response is missing
	OnResponse func(*Part)   // if set, it is called on the goroutine that completes a part
}

// NewRound returns a round without parts.
func NewRound() *Round {
	round := &Round{}
	round.Parts = round.first[:0]
	return round
}

// Shards appends the shards of the parts to a list, unless it has them.
func (r *Round) Shards(into []txn.ShardID) []txn.ShardID {
	for i := range r.Parts {
		if shard := r.Parts[i].Shard; !slices.Contains(into, shard) {
			into = append(into, shard)
		}
	}
	return into
}

// Part is the request and response of one read at one shard.
type Part struct {
	round    *Round
	Shard    txn.ShardID
	OIDs     []string
	Waits    bool // the Requester may set it and OnHeld; see route.Call
	OnHeld   route.HoldObserver
	sent     route.Sent
	Response *pb.Response
	Err      error
}

// Requester returns the request of a part.
type Requester func(*Part) *pb.Request

// Complete implements route.Receiver.
func (p *Part) Complete(response *pb.Response, err error) {
	p.Response = response
	p.Err = err
	if p.round.OnResponse != nil {
		p.round.OnResponse(p)
	}
	if p.round.missing.Add(-1) == 0 {
		p.round.answered <- struct{}{}
	}
}

// ReadAll sends a read to all shards of the keys in parallel, and passes each response to take, on the caller's
// goroutine. After a failover or a change of the map it retries until ctx ends. The router may retain oids.
func (l *Link) ReadAll(ctx context.Context, oids []string, request Requester, take func(*Part) error) error {
	return l.ReadRound(ctx, l.Split(oids), request, take)
}

// ReadRound is ReadAll for keys that the caller has just passed to Split, which hashes each of them.
func (l *Link) ReadRound(ctx context.Context, round *Round, request Requester, take func(*Part) error) error {
	pause := l.BackoffMin
	for len(round.Parts) > 0 {
		if l.Closed.Load() {
			return ErrClosed
		}
		var again []string
		var reason error
		l.SendAll(ctx, round, request)
		for i := range round.Parts {
			switch p := &round.Parts[i]; {
			case p.Err == nil:
				if err := take(p); err != nil {
					return err
				}
			case isTooLarge(p) && callopt.SplitsReads(ctx):
				if err := l.readHalves(ctx, p.OIDs, request, take); err != nil {
					return err
				}
			case Retryable(p.Err):
				again = append(again, p.OIDs...)
				reason = p.Err
			default:
				return ClientError(p.Err)
			}
		}
		if len(again) == 0 {
			break
		}
		if err := l.Backoff(ctx, pause); err != nil {
			return l.Unavailable(ctx, reason)
		}
		pause = min(2*pause, l.BackoffMax)
		round = l.Split(again)
	}
	return nil
}

// isTooLarge reports whether the values of several keys exceed one response.
func isTooLarge(p *Part) bool {
	refusal, refused := errors.AsType[*route.Error](p.Err)
	return refused && refusal.LimitName == wire.ResponseLimit && len(p.OIDs) > 1
}

// readHalves is ReadAll for keys whose values exceed one response. Only one of its responses is in flight at a time.
func (l *Link) readHalves(ctx context.Context, oids []string, request Requester, take func(*Part) error) error {
	for half := range slices.Chunk(oids, (len(oids)+1)/2) {
		if err := l.ReadAll(ctx, half, request, take); err != nil {
			return err
		}
	}
	return nil
}

// Split returns a round with one part for each shard of the keys, or several if its keys exceed one request.
func (l *Link) Split(oids []string) *Round {
	current := l.Router.Map()
	round := NewRound()
	for i, oid := range oids {
		shard := current.Locate(oid)
		pos := slices.IndexFunc(round.Parts, func(p Part) bool {
			return p.Shard == shard && len(p.OIDs) < txn.KeysMax
		})
		if pos < 0 {
			pos = len(round.Parts)
			round.Parts = append(round.Parts, Part{Shard: shard})
		}
		round.Parts[pos].OIDs = workset.AppendShared(round.Parts[pos].OIDs, oids, i)
	}
	return round
}

// SendAll sends all parts and waits for their responses until ctx ends.
func (l *Link) SendAll(ctx context.Context, round *Round, request Requester) {
	if len(round.Parts) == 0 {
		return
	}
	round.missing.Store(int64(len(round.Parts)))
	round.answered = make(chan struct{}, 1)
	deadline, _ := ctx.Deadline()
	for i := range round.Parts {
		p := &round.Parts[i]
		p.round = round
		message := request(p)
		p.sent = l.Router.Start(route.Call{
			Group: uint32(p.Shard), Request: message, Keys: p.OIDs, Waits: p.Waits,
			Deadline: deadline, Resend: true, Paced: true, OnHeld: p.OnHeld,
		}, p)
	}
	if _, inTime := env.Receive(ctx, l.Env, round.answered); !inTime {
		for i := range round.Parts {
			round.Parts[i].sent.Cancel()
		}
		env.Receive(context.Background(), l.Env, round.answered) // cancelled requests complete promptly
	}
}

// Retryable reports whether a retry of a read may succeed, possibly at another server.
func Retryable(err error) bool {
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
