// Package link sends a clerk's requests. It splits keys by shard, waits at the gate, repeats reads after a failover,
// converts errors, and measures where the time of a call goes.
package link

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/viewline/viewline/internal/base/env"
	"github.com/viewline/viewline/internal/parts/callopt"
	"github.com/viewline/viewline/internal/parts/contention/turns"
	"github.com/viewline/viewline/internal/parts/route"
	"github.com/viewline/viewline/txn"
)

// Link is a clerk's connection to the cluster. It is safe for concurrent use.
type Link struct {
	Router *route.Router
	Env    env.Env
	// BackoffMin and BackoffMax bound the pause before a failed request is sent again.
	BackoffMin, BackoffMax time.Duration
	Closed                 atomic.Bool
}

// Backoff sleeps for a random time up to limit. It returns the context's error if the context ends first.
func (l *Link) Backoff(ctx context.Context, limit time.Duration) error {
	return env.Sleep(ctx, l.Env, time.Duration(l.Env.Uint64()%uint64(limit))+1)
}

// ShardsOf appends the shards of some keys to a list, unless it has them.
func (l *Link) ShardsOf(oids []string, into []txn.ShardID) []txn.ShardID {
	current := l.Router.Map()
	for _, oid := range oids {
		if shard := current.Locate(oid); !slices.Contains(into, shard) {
			into = append(into, shard)
		}
	}
	return into
}

// Admit waits until the shards have room for a call. The renewal of a lease is work in progress, and does not wait.
func (l *Link) Admit(ctx context.Context, shards []txn.ShardID, call route.NewCall) error {
	if callopt.IsRenewal(ctx) {
		return nil
	}
	if !call.Deadline.IsZero() {
		budget := turns.Budget{Timeout: int64(call.Deadline.Sub(call.Began))}
		call.StartBy = call.Deadline.Add(-time.Duration(budget.Kept()))
	}
	for _, shard := range shards {
		err := l.Router.Admit(ctx, uint32(shard), call)
		switch {
		case err == nil:
		case ctx.Err() == nil:
			return RefusalError{Reason: err}
		default:
			return err
		}
	}
	return nil
}

// AdmitRead is Admit for a call that only reads some keys.
func (l *Link) AdmitRead(ctx context.Context, oids []string) error {
	call := route.NewCall{Began: l.Env.Now(), Reads: 1}
	call.Deadline, _ = ctx.Deadline()
	if err := l.Admit(ctx, l.ShardsOf(oids, make([]txn.ShardID, 0, 4)), call); err != nil {
		return l.ReadError(ctx, err)
	}
	return nil
}

// Prefetch is a request for a timestamp that a run makes before its commit. The zero value is none.
type Prefetch struct {
	Pending route.PendingTimestamp
	Sent    time.Time
}

// Request replaces the request by a new one.
func (p *Prefetch) Request(l *Link) {
	p.Discard()
	if !l.Closed.Load() {
		p.Sent = l.Env.Now()
		p.Pending = l.Router.PrefetchTimestamp()
	}
}

// IsRequested reports whether there is a request.
func (p *Prefetch) IsRequested() bool { return p.Pending != route.PendingTimestamp{} }

// Discard abandons the request.
func (p *Prefetch) Discard() {
	p.Pending.Discard()
	p.Pending = route.PendingTimestamp{}
}
