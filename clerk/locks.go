package clerk

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/viewline/viewline/internal/base/timeouts"
	"github.com/viewline/viewline/internal/callopt"
	"github.com/viewline/viewline/internal/contention/locktable"
	"github.com/viewline/viewline/internal/env"
	"github.com/viewline/viewline/internal/route"
	"github.com/viewline/viewline/internal/text/keytext"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
)

// This file has two-phase locking, which only the benchmark can select; see callopt.Mode. A run locks each key
// with the request that reads it, and releases all of them after its commit. If a shard denies a lock, the run aborts,
// and the call backs off as in plain OCC. The commit is validated as in every mode.

// runLocks are the locks of one run of Update. They are nil in the modes without locks.
type runLocks struct {
	clerk *Clerk
	claim uint64
	age   locktable.Age
	wait  bool

	mu        sync.Mutex      // a goroutine that the function has started may outlive its run
	shards    []txn.ShardID   // where there may be locks
	exclusive map[string]bool // the keys that were requested exclusively
	denied    *AbortedError
}

// beginLocking gives a run its locks, if the mode has any. All runs of a call have the same age, so under wait-die the
// call eventually becomes the oldest, which never aborts.
func (u *updateCall) beginLocking(t *Txn) {
	c, mode := u.clerk, u.reservations.mode
	if !mode.UsesLocks() {
		return
	}
	if u.lockAge == (locktable.Age{}) {
		start, _ := c.clusterTime(c.env.Now())
		u.lockAge = locktable.Age{Start: uint64(start), Tiebreak: c.env.Uint64()}
	}
	t.local = localValues{} // a value that needs no request has no lock
	t.locks = &runLocks{
		clerk: c, claim: c.claims.Add(1), age: u.lockAge, wait: mode == callopt.ModeWaitDie,
		exclusive: map[string]bool{},
	}
}

// id returns the claim that commits carry, or 0.
func (l *runLocks) id() uint64 {
	if l == nil {
		return 0
	}
	return l.claim
}

// denial returns the conflict of a run that was denied a lock, or nil.
func (l *runLocks) denial() *AbortedError {
	if l == nil {
		return nil
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.denied
}

// lockAndRead locks and reads some sorted keys. The same requests lock the declared blind writes.
func (t *Txn) lockAndRead(ctx context.Context, reads []string, intent readIntent) error {
	declared, exclusive := callopt.Declared(ctx), map[string]bool{}
	for _, oid := range reads {
		exclusive[oid] = intent == writeIntent || t.writes.has(oid) || slices.Contains(declared.Writes, oid)
	}
	oids := slices.Clone(reads)
	for _, oid := range declared.Writes {
		if !exclusive[oid] && !t.locks.exclusive[oid] && !slices.Contains(declared.Reads, oid) {
			oids, exclusive[oid] = append(oids, oid), true
		}
	}
	return t.lock(ctx, oids, func(oid string) (isExclusive, isRead bool) {
		_, isRead = slices.BinarySearch(reads, oid)
		return exclusive[oid], isRead
	})
}

// lockWrites locks the remaining blind writes before a commit. It refuses a transaction that key locks do not cover, or
// that would have to upgrade a lock: upgrades abort so often that they would make locking look worse than it is.
func (t *Txn) lockWrites(ctx context.Context, all content) error {
	if t.locks == nil {
		return nil
	}
	if len(all.scans)+len(all.conditions) > 0 {
		return fmt.Errorf("%w: it has a scan or a condition", callopt.ErrUnlockable)
	}
	var oids []string
	for _, write := range all.writes {
		switch {
		case t.locks.exclusive[write.OID]:
		case t.reads.has(write.OID):
			return fmt.Errorf("%w: it writes %s, so it must read that key with GetForUpdate",
				callopt.ErrUnlockable, keytext.Quote(write.OID))
		default:
			oids = append(oids, write.OID)
		}
	}
	if len(oids) == 0 {
		return nil
	}
	if !t.admitted {
		if err := t.admit(ctx, t.clerk.shardsOf(oids, nil)); err != nil {
			return &AbortedError{Cause: wrapOverload(err)}
		}
	}
	err := t.lock(ctx, oids, func(string) (isExclusive, isRead bool) { return true, false })
	if err != nil && t.locks.denial() == nil {
		return &AbortedError{Cause: err}
	}
	return err
}

// keyUse says how a key is locked, and whether its value is needed.
type keyUse func(oid string) (isExclusive, isRead bool)

// lock returns when the run holds the locks of some keys, and has the values of those that it reads.
func (t *Txn) lock(ctx context.Context, oids []string, use keyUse) (err error) {
	if denied := t.locks.denial(); denied != nil {
		return denied
	}
	t.prefetch.discard() // the timestamp must follow those of the earlier holders of the last lock
	t.prefetch.request(t.clerk)
	for len(oids) > 0 && err == nil {
		oids, err = t.lockOnce(ctx, oids, use)
	}
	return err
}

// lockOnce sends one request to each shard of the keys, and returns the keys that need another. It returns at the first
// denial, because a run that must abort should not keep waiting at other shards.
func (t *Txn) lockOnce(ctx context.Context, oids []string, use keyUse) (again []string, err error) {
	c, parts := t.clerk, t.clerk.split(oids).parts
	done, longestWait := make(chan *readPart, len(parts)), time.Duration(0)
	defer func() { t.watch().recordQueued(longestWait) }()
	deadline, _ := ctx.Deadline()
	for i := range parts {
		p := &parts[i]
		call := route.Call{
			Group: uint32(p.shard), Request: t.locks.request(p, use), Deadline: deadline, Resend: true, Paced: true,
		}
		defer c.router.Send(call, func(response *pb.Response, err error) {
			p.response, p.err = response, err
			done <- p
		}).Cancel()
	}
	var failure error
	for range parts {
		p, inTime := env.Receive(ctx, c.env, done)
		if !inTime {
			return nil, c.unavailable(ctx, ctx.Err())
		}
		longestWait = max(longestWait, queuedAtShard(p.response))
		switch {
		case errors.Is(p.err, route.ErrInvalidArgument):
			return nil, fmt.Errorf("%w: two-phase locking needs nodes newer than 1.1.0: %w", ErrUpgrade, p.err)
		case p.err != nil && !retryable(p.err):
			return nil, c.clientError(p.err)
		case p.err != nil:
			again, failure = append(again, p.oids...), p.err
		case p.response.GetBlocked():
			again = append(again, p.oids...)
		case len(p.response.GetHotKey()) > 0:
			return nil, t.locks.deny(p.shard, string(p.response.GetHotKey()))
		default:
			if err := t.addLockedReads(p, use); err != nil {
				return nil, err
			}
		}
	}
	if failure != nil && c.backoff(ctx, c.options.BackoffMax) != nil {
		return nil, c.unavailable(ctx, failure)
	}
	return again, nil
}

// request returns the request of a part, and puts the part's keys in the order of the request.
func (l *runLocks) request(p *readPart, use keyUse) *pb.Request {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !slices.Contains(l.shards, p.shard) {
		l.shards = append(l.shards, p.shard)
	}
	var shared, updated, blind []string
	request := &pb.LockRequest{Claim: l.claim, Start: l.age.Start, Tiebreak: l.age.Tiebreak, Wait: l.wait}
	for _, oid := range p.oids {
		switch isExclusive, isRead := use(oid); {
		case !isExclusive:
			shared, request.Shared = append(shared, oid), append(request.Shared, []byte(oid))
		case isRead:
			updated = append(updated, oid)
		default:
			blind = append(blind, oid)
		}
	}
	p.oids, request.Reads = slices.Concat(shared, updated, blind), uint32(len(shared)+len(updated))
	for _, oid := range p.oids[len(shared):] {
		l.exclusive[oid], request.Exclusive = true, append(request.Exclusive, []byte(oid))
	}
	return &pb.Request{Body: &pb.Request_Lock{Lock: request}}
}

// addLockedReads adds the values of a response to the reads.
func (t *Txn) addLockedReads(p *readPart, use keyUse) error {
	response := p.response.GetRead()
	for i, oid := range p.oids {
		if _, isRead := use(oid); !isRead {
			break
		}
		if i == len(response.GetValues()) {
			return fmt.Errorf("%w: no value for %s", ErrRefused, keytext.Quote(oid))
		}
		t.keys += t.newKeys(oid)
		t.bytes += len(oid)
		t.reads.set(oid, readOf(oid, p.shard, response.GetValues()[i], response.GetAt()))
	}
	return nil
}

// deny aborts the run after a shard has denied it a lock, and has released its others there.
func (l *runLocks) deny(shard txn.ShardID, oid string) error {
	verdict := callopt.LockDenied(shard, oid)
	if aborted := l.clerk.options.Hooks.Aborted; aborted != nil {
		aborted(verdict)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.shards = slices.DeleteFunc(l.shards, func(other txn.ShardID) bool { return other == shard })
	l.denied = &AbortedError{Verdict: verdict}
	return l.denied
}

// releaseLocks ends the locks of a run, unless its single-shard commit has done so. It does not wait for the responses.
func (t *Txn) releaseLocks() {
	l := t.locks
	if l == nil {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if t.committed != 0 && len(l.shards) == 1 {
		return
	}
	for _, shard := range l.shards {
		t.clerk.router.Send(route.Call{
			Group: uint32(shard), Request: &pb.Request{Body: &pb.Request_Lock{Lock: &pb.LockRequest{Claim: l.claim}}},
			Deadline: t.clerk.env.Now().Add(timeouts.ReservationMax), Resend: true, Paced: true,
		}, func(*pb.Response, error) {})
	}
}
