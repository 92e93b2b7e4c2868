package clerk

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/viewline/viewline/internal/callopt"
	"github.com/viewline/viewline/internal/contention/turns"
	"github.com/viewline/viewline/internal/route"
	"github.com/viewline/viewline/internal/text/keytext"
	"github.com/viewline/viewline/txn"
)

// A call with a deadline waits in two places: for admission before its first request (route.Router.Admit), and for its
// turn at a hot key. One rule ends both waits: the call leaves when the remaining time is just enough for its work. It
// has sent no commit then, or that was rejected, so it certainly had no effect.

// refusalError is the ErrOverloaded of a call that could not have finished before its deadline. It also matches
// context.DeadlineExceeded, which such a call would otherwise have returned a little later.
type refusalError struct {
	reason error
	// hotKey is the key for which it waited, if a shard has named one.
	hotKey string
	// unavailable wraps it in ErrUnavailable, for a read. An overloaded client cannot afford fmt.Errorf for that.
	unavailable bool
}

func (e refusalError) Error() string {
	text := fmt.Sprintf("%v: %v; try again later, or allow more time", ErrOverloaded, e.reason)
	if e.unavailable {
		return fmt.Sprintf("%v: %v", ErrUnavailable, text)
	}
	return text
}

func (e refusalError) Is(target error) bool {
	return target == ErrOverloaded || target == context.DeadlineExceeded || e.unavailable && target == ErrUnavailable
}

// readError converts an error of admit or checkWait to that of a read.
func (c *Clerk) readError(ctx context.Context, err error) error {
	if refusal, refused := errors.AsType[refusalError](err); refused {
		refusal.unavailable = true
		return refusal
	}
	return c.unavailable(ctx, err)
}

// ranOutOfTime reports whether a call has failed because its context has ended, or would have.
func ranOutOfTime(ctx context.Context, err error) bool {
	_, refused := errors.AsType[refusalError](err)
	return refused || err != nil && ctx.Err() != nil
}

// startBy returns when a wait for admission must end, or the zero time without a deadline.
func startBy(began, deadline time.Time) time.Time {
	if deadline.IsZero() {
		return deadline
	}
	budget := turns.Budget{Timeout: int64(deadline.Sub(began))}
	return deadline.Add(-time.Duration(budget.Kept()))
}

// shardsOf returns the shards of some keys.
func (c *Clerk) shardsOf(oids []string, into []txn.ShardID) []txn.ShardID {
	current := c.router.Map()
	for _, oid := range oids {
		if shard := current.Locate(oid); !slices.Contains(into, shard) {
			into = append(into, shard)
		}
	}
	return into
}

// admitRead waits until the shards of some keys have room for a call that only reads.
func (c *Clerk) admitRead(ctx context.Context, oids []string) error {
	call := route.NewCall{Began: c.env.Now(), Reads: 1}
	call.Deadline, _ = ctx.Deadline()
	call.StartBy = startBy(call.Began, call.Deadline)
	if err := c.admit(ctx, c.shardsOf(oids, make([]txn.ShardID, 0, 4)), call); err != nil {
		return c.readError(ctx, err)
	}
	return nil
}

// admit waits until the shards have room for a call. The renewal of a lease is work in progress, and does not wait.
func (c *Clerk) admit(ctx context.Context, shards []txn.ShardID, call route.NewCall) error {
	if callopt.IsRenewal(ctx) {
		return nil
	}
	for _, shard := range shards {
		err := c.router.Admit(ctx, uint32(shard), call)
		switch {
		case err == nil:
		case ctx.Err() == nil:
			return refusalError{reason: err}
		default:
			return err
		}
	}
	return nil
}

// admit waits until the shards have room for the transaction, which is about to send its first read or its commit.
func (t *Txn) admit(ctx context.Context, shards []txn.ShardID) error {
	call := route.NewCall{Began: t.clerk.env.Now(), Commits: 1}
	if !t.commitCalled {
		call.Reads = t.clerk.roundsAt(shards[0]).get()
	}
	call.Deadline = t.deadline(ctx)
	call.StartBy = startBy(call.Began, call.Deadline)
	err := t.clerk.admit(ctx, shards, call)
	t.admitted = err == nil
	waited := t.clerk.env.Now().Sub(call.Began)
	t.watch().recordQueued(waited)
	t.reservations().recordWait(waited)
	t.reservations().recordAdmission(shards[0])
	return err
}

// deadline returns the time by which a request with this context must have led to a commit, or the zero time.
func (t *Txn) deadline(ctx context.Context) time.Time {
	if t.call != nil && t.call.reservations.isRemote() {
		return t.call.reservations.deadline()
	}
	deadline, _ := ctx.Deadline()
	return deadline
}

// admitCommit returns when the transaction may send its commit. One that has read goes ahead of new calls, unless it is
// too late.
func (t *Txn) admitCommit(ctx context.Context, shards []txn.ShardID) error {
	if !t.admitted {
		return t.admit(ctx, shards)
	}
	deadline := t.deadline(ctx)
	if deadline.IsZero() || callopt.IsRenewal(ctx) {
		return nil
	}
	for _, shard := range shards {
		if err := t.clerk.router.AdmitCommit(uint32(shard), t.began, deadline); err != nil {
			return refusalError{reason: err}
		}
	}
	return nil
}

// blockage says whether older transactions have blocked a round of requests until its end.
type blockage struct{ turns.Blockage }

func (b *blockage) add(p *readPart) {
	b.Queued = b.Queued || p.response.GetBlocked()
	if b.HotKey == nil && (p.response.GetBlocked() || len(p.response.GetHotKey()) > 0) {
		b.Shard = p.shard
		b.HotKey = p.response.GetHotKey()
	}
}

// checkWait returns an ErrOverloaded if a call is blocked, and has no time left to wait.
func (r *reservations) checkWait(wait blockage) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if wait.Found() && !r.turns.WaitsAgain(wait.Blockage, r.moment()) {
		return wait.refusal(time.Duration(r.turns.TotalWait()))
	}
	return nil
}

func (b *blockage) refusal(waited time.Duration) error {
	key := "a hot key"
	if b.HotKey != nil {
		key = "the hot key " + keytext.Quote(string(b.HotKey))
	}
	return refusalError{hotKey: string(b.HotKey), reason: fmt.Errorf(
		"the call waited %v for its turn at %s of shard %d, and could not finish in time",
		waited.Round(time.Millisecond), key, b.Shard)}
}
