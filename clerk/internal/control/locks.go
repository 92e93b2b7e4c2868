package control

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/viewline/viewline/clerk/internal/link"
	"github.com/viewline/viewline/clerk/internal/workset"
	"github.com/viewline/viewline/internal/base/env"
	"github.com/viewline/viewline/internal/base/text/keytext"
	"github.com/viewline/viewline/internal/base/timeouts"
	"github.com/viewline/viewline/internal/parts/callopt"
	"github.com/viewline/viewline/internal/parts/contention/locktable"
	"github.com/viewline/viewline/internal/parts/route"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
)

// Locks is two-phase locking for one run. It locks each key with the request that reads it, and releases all of them
// after the commit. If a shard denies a lock, the run aborts, and the call backs off as with Plain.
type Locks struct {
	Plain
	claim uint64 // 0 until the run begins
	// All runs of a call have one age, so under wait-die it eventually becomes the oldest, which never aborts.
	age  locktable.Age
	wait bool

	mu        sync.Mutex
	shards    []txn.ShardID   // where there may be locks
	exclusive map[string]bool // the keys that were requested exclusively
	denied    error
}

func newLocks(s *Shared, wait bool) *Locks {
	start, _ := s.Router.ClusterTime(s.Env.Now())
	return &Locks{Plain: Plain{s}, age: locktable.Age{Start: uint64(start), Tiebreak: s.Env.Uint64()}, wait: wait}
}

// BeginRun returns locks that the run does not share with the previous one.
func (l *Locks) BeginRun(run *Run) Control {
	next := l
	if l.claim != 0 {
		next = &Locks{Plain: l.Plain, age: l.age, wait: l.wait}
	}
	next.claim = l.NewClaim()
	next.exclusive = map[string]bool{}
	run.IsLocked = true
	run.IsBaseline = true
	return next
}

// Read locks and reads the keys. The same requests lock the declared blind writes.
func (l *Locks) Read(ctx context.Context, run *Run, reads []string, intent Intent) error {
	declared := callopt.Declared(ctx)
	exclusive := map[string]bool{}
	for _, oid := range reads {
		exclusive[oid] = intent == ToWrite || run.Set.Writes.Has(oid) || slices.Contains(declared.Writes, oid)
	}
	oids := slices.Clone(reads)
	for _, oid := range declared.Writes {
		if !exclusive[oid] && !l.exclusive[oid] && !slices.Contains(declared.Reads, oid) {
			oids = append(oids, oid)
			exclusive[oid] = true
		}
	}
	return l.lock(ctx, run, oids, func(oid string) (isExclusive, isRead bool) {
		_, isRead = slices.BinarySearch(reads, oid)
		return exclusive[oid], isRead
	})
}

// Annotate adds the claim to a commit, so that the run's own locks do not block it.
func (l *Locks) Annotate(request *pb.Request) {
	claimCommit(request, l.claim, false)
}

// Conflict returns the error of a run that was denied a lock.
func (l *Locks) Conflict() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.denied
}

// BeforeCommit locks the remaining blind writes. It refuses a transaction that key locks do not cover, or that would
// have to upgrade a lock: upgrades abort so often that they would make locking look worse than it is.
func (l *Locks) BeforeCommit(ctx context.Context, run *Run, all workset.Content) error {
	if len(all.Scans)+len(all.Conditions) > 0 {
		return fmt.Errorf("%w: it has a scan or a condition", callopt.ErrUnlockable)
	}
	if all.IsStamped {
		return fmt.Errorf("%w: it has a stamped write", callopt.ErrUnlockable)
	}
	var oids []string
	for _, write := range all.Writes {
		switch {
		case l.exclusive[write.OID]:
		case run.Set.Reads.Has(write.OID):
			return fmt.Errorf("%w: it writes %s, so it must read that key with GetForUpdate",
				callopt.ErrUnlockable, keytext.Quote(write.OID))
		default:
			oids = append(oids, write.OID)
		}
	}
	if len(oids) == 0 {
		return nil
	}
	if !run.IsAdmitted {
		if err := l.AdmitRun(ctx, l, run, l.ShardsOf(oids, nil)); err != nil {
			return l.Abort(txn.Verdict{}, link.WrapOverload(err))
		}
	}
	err := l.lock(ctx, run, oids, func(string) (isExclusive, isRead bool) { return true, false })
	if err != nil && l.Conflict() == nil {
		return l.Abort(txn.Verdict{}, err)
	}
	return err
}

// EndRun releases the locks, unless a single-shard commit has done so. It does not wait for the responses.
func (l *Locks) EndRun(outcome Outcome) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if outcome.HasCommitted && len(l.shards) == 1 {
		return
	}
	for _, shard := range l.shards {
		l.Router.Send(route.Call{
			Group: uint32(shard), Request: &pb.Request{Body: &pb.Request_Lock{Lock: &pb.LockRequest{Claim: l.claim}}},
			Deadline: l.Env.Now().Add(timeouts.ReservationMax), Resend: true, Paced: true,
		}, func(*pb.Response, error) {})
	}
}

// keyUse says how a key is locked, and whether its value is needed.
type keyUse func(oid string) (isExclusive, isRead bool)

// lock returns when the run holds the locks of some keys, and has the values of those that it reads.
func (l *Locks) lock(ctx context.Context, run *Run, oids []string, use keyUse) (err error) {
	if denied := l.Conflict(); denied != nil {
		return denied
	}
	run.Prefetch.Request(l.Link) // the timestamp must follow those of the earlier holders of the last lock
	for len(oids) > 0 && err == nil {
		oids, err = l.lockOnce(ctx, run, oids, use)
	}
	return err
}

// lockOnce sends one request to each shard of the keys, and returns the keys that need another. It returns at the first
// denial, because a run that must abort should not keep waiting at other shards.
func (l *Locks) lockOnce(ctx context.Context, run *Run, oids []string, use keyUse) (again []string, err error) {
	parts := l.Split(oids).Parts
	done := make(chan *link.Part, len(parts))
	var longestWait time.Duration
	defer func() { run.Watch.RecordQueued(longestWait) }()
	deadline, _ := ctx.Deadline()
	for i := range parts {
		p := &parts[i]
		call := route.Call{
			Group: uint32(p.Shard), Request: l.request(p, use), Deadline: deadline, Resend: true, Paced: true,
		}
		defer l.Router.Send(call, func(response *pb.Response, err error) {
			p.Response = response
			p.Err = err
			done <- p
		}).Cancel()
	}
	var failure error
	for range parts {
		p, inTime := env.Receive(ctx, l.Env, done)
		if !inTime {
			return nil, l.Unavailable(ctx, ctx.Err())
		}
		longestWait = max(longestWait, link.QueuedAtShard(p.Response))
		switch {
		case p.Err != nil && !link.Retryable(p.Err):
			return nil, link.ClientError(p.Err)
		case p.Err != nil:
			again = append(again, p.OIDs...)
			failure = p.Err
		case p.Response.GetBlocked():
			again = append(again, p.OIDs...)
		case len(p.Response.GetHotKey()) > 0:
			return nil, l.deny(p.Shard, string(p.Response.GetHotKey()))
		default:
			if err := addLockedReads(run.Set, p, use); err != nil {
				return nil, err
			}
		}
	}
	if failure != nil && l.Backoff(ctx, l.BackoffMax) != nil {
		return nil, l.Unavailable(ctx, failure)
	}
	return again, nil
}

// request returns the request of a part, and puts the part's keys in the order of the request.
func (l *Locks) request(p *link.Part, use keyUse) *pb.Request {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !slices.Contains(l.shards, p.Shard) {
		l.shards = append(l.shards, p.Shard)
	}
	var shared, updated, blind []string
	request := &pb.LockRequest{Claim: l.claim, Start: l.age.Start, Tiebreak: l.age.Tiebreak, Wait: l.wait}
	for _, oid := range p.OIDs {
		switch isExclusive, isRead := use(oid); {
		case !isExclusive:
			shared = append(shared, oid)
			request.Shared = append(request.Shared, []byte(oid))
		case isRead:
			updated = append(updated, oid)
		default:
			blind = append(blind, oid)
		}
	}
	p.OIDs = slices.Concat(shared, updated, blind)
	request.Reads = uint32(len(shared) + len(updated))
	for _, oid := range p.OIDs[len(shared):] {
		l.exclusive[oid] = true
		request.Exclusive = append(request.Exclusive, []byte(oid))
	}
	return &pb.Request{Body: &pb.Request_Lock{Lock: request}}
}

// addLockedReads adds the values of a response to the reads.
func addLockedReads(set *workset.Set, p *link.Part, use keyUse) error {
	response := p.Response.GetRead()
	for i, oid := range p.OIDs {
		if _, isRead := use(oid); !isRead {
			break
		}
		if i == len(response.GetValues()) {
			return fmt.Errorf("%w: no value for %s", link.ErrRefused, keytext.Quote(oid))
		}
		set.AddRead(workset.ReadOf(oid, p.Shard, response.GetValues()[i], response.GetAt()))
	}
	return nil
}

// deny aborts the run after a shard has denied it a lock, and has released its others there.
func (l *Locks) deny(shard txn.ShardID, oid string) error {
	denied := l.Abort(callopt.LockDenied(shard, oid), nil)
	l.mu.Lock()
	defer l.mu.Unlock()
	l.shards = slices.DeleteFunc(l.shards, func(other txn.ShardID) bool { return other == shard })
	l.denied = denied
	return denied
}
