package clerk

import (
	"context"
	"errors"
	"slices"
	"sync"

	"github.com/viewline/viewline/clerk/internal/control"
	"github.com/viewline/viewline/clerk/internal/workset"
	"github.com/viewline/viewline/internal/base/ctxerr"
	"github.com/viewline/viewline/internal/base/env"
	"github.com/viewline/viewline/internal/parts/callopt"
	"github.com/viewline/viewline/txn"
)

// txnLock lets goroutines share a Txn. Each call holds it, with one exception: a scan releases it while it waits for a
// page, and adds a result to the reads only when it has the lock again.
//
// A get keeps the lock during its requests. Otherwise two gets of one key could return different values, of which the
// commit would validate only one. Instead, a get also reads the keys of the gets that wait for it.
type txnLock struct {
	clerk *Clerk
	set   *workset.Set
	// shared is locked too, once Txn.Snapshot has created it. Only the holder may use this field.
	shared *sharedView

	mu      sync.Mutex
	calls   int // in progress, with or without the lock
	isHeld  bool
	waiters []*lockWaiter // in the order of arrival
	// refusal is the error of every new call, once the transaction is closed.
	refusal    error
	isFinished bool // Commit or Abort has begun
	hasRead    bool // the function may have seen a value
}

// lockWaiter is a call that waits for the lock.
type lockWaiter struct {
	granted chan struct{}
	// oids and kind describe a get, until another one has tried to read its keys. stopRead ends that attempt.
	oids     []string
	kind     getKind
	stopRead context.CancelFunc
}

// getKind has what two gets must agree on to share their requests.
type getKind struct {
	intent         control.Intent
	readOnlyPrefix string
	isTolerant     bool
}

func kindOf(ctx context.Context, intent control.Intent) getKind {
	return getKind{intent, callopt.ReadOnly(ctx), callopt.ToleratedRenewals(ctx) != nil}
}

// enter begins a call and acquires the lock, and leave ends it. A get passes its keys.
func (l *txnLock) enter(ctx context.Context, intent control.Intent, oids ...string) error {
	if err := l.begin(); err != nil {
		return err
	}
	err := l.acquire(ctx, intent, oids...)
	if err != nil {
		l.end()
	}
	return err
}

func (l *txnLock) leave() {
	l.release()
	l.end()
}

// begin counts a call until end. The transaction cannot commit meanwhile.
func (l *txnLock) begin() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.refusal == nil {
		l.calls++
	}
	return l.refusal
}

func (l *txnLock) end() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.calls--
}

// acquire waits for the lock. It fails if ctx ends, or the transaction is closed meanwhile.
func (l *txnLock) acquire(ctx context.Context, intent control.Intent, oids ...string) error {
	l.mu.Lock()
	if l.isHeld { // rule: GetsDoNotOverlap
		w := &lockWaiter{granted: make(chan struct{}, 1), oids: slices.Clone(oids), kind: kindOf(ctx, intent)}
		l.waiters = append(l.waiters, w)
		l.mu.Unlock()
		_, isGranted := env.Receive(ctx, l.clerk.env, w.granted)
		if !isGranted && l.withdraw(w) {
			return l.clerk.link.Unavailable(ctx, ctxerr.Cause(ctx))
		}
		l.mu.Lock()
	}
	l.isHeld = true
	refusal := l.refusal
	l.mu.Unlock()
	l.shared.lock()
	if refusal != nil {
		l.release()
	}
	return refusal
}

// withdraw removes a waiter whose context has ended. It reports false if that has been granted the lock.
func (l *txnLock) withdraw(w *lockWaiter) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	i := slices.Index(l.waiters, w)
	if i < 0 {
		return false
	}
	l.waiters = slices.Delete(l.waiters, i, i+1)
	if w.stopRead != nil { // the holder must not keep waiting for these keys; rule: JoinedGetEndsWithAnyContext
		w.stopRead()
	}
	return true
}

// release passes the lock to the first waiter.
func (l *txnLock) release() {
	l.shared.unlock()
	l.mu.Lock()
	defer l.mu.Unlock()
	l.hasRead = l.set.HasRead()
	l.isHeld = len(l.waiters) > 0
	if l.isHeld {
		l.waiters[0].granted <- struct{}{}
		l.waiters = l.waiters[1:]
	}
}

// joinGets returns the keys of the waiting gets of one kind, and a context that ends with that of any of them. The
// holder calls it, and must call stop if there are keys. A get is joined only once: after a failure, it reads alone.
func (l *txnLock) joinGets(ctx context.Context, intent control.Intent) (_ []string, _ context.Context, stop func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	var oids []string
	for _, w := range l.waiters {
		if len(w.oids) > 0 && w.kind == kindOf(ctx, intent) { // rule: WaitingGetsAreJoined
			if stop == nil {
				ctx, stop = context.WithCancel(ctx)
			}
			oids = append(oids, w.oids...)
			w.oids = nil
			w.stopRead = stop
		}
	}
	return oids, ctx, stop
}

// close refuses all further calls, so that the caller needs no lock but that of shared. If a call is in progress, the
// function may lack its effect or its error. Then close returns ErrConcurrentUse, and so does every later call.
func (l *txnLock) close() (hasRead bool, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.hasRead, l.closeLocked()
}

// closedError returns the error of new calls, or nil if the transaction is open.
func (l *txnLock) closedError() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.refusal
}

func (l *txnLock) closeLocked() error {
	if l.calls > 0 || errors.Is(l.refusal, ErrConcurrentUse) { // rule: CommitNeedsIdleTxn
		l.refusal = ErrConcurrentUse
		return ErrConcurrentUse
	}
	l.refusal = ErrTxnDone
	return nil
}

// finish is close and enter for Commit and Abort, of which only one call succeeds.
func (l *txnLock) finish() (err error) {
	l.mu.Lock()
	if l.isFinished {
		err = ErrTxnDone
	} else if err = l.closeLocked(); err == nil {
		l.isFinished = true
		l.calls++
	}
	l.mu.Unlock()
	if err == nil {
		l.shared.lock()
	}
	return err
}

// Replacement implements callopt.Writes. A transaction that has ended has none.
func (l *txnLock) Replacement(key string) (txn.WriteEntry, bool) {
	if l.enter(context.Background(), control.ToWrite) != nil {
		return txn.WriteEntry{}, false
	}
	defer l.leave()
	write, found := l.set.Writes.Get(key)
	return write, found && write.Kind <= txn.Delete
}
