package clerk

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/viewline/viewline/clerk/internal/control"
	"github.com/viewline/viewline/clerk/internal/workset"
	"github.com/viewline/viewline/internal/base/ctxerr"
	"github.com/viewline/viewline/internal/base/env"
	"github.com/viewline/viewline/internal/base/text/groupname"
	"github.com/viewline/viewline/txn"
)

// txnLock lets goroutines share a Txn. A write holds the lock data, and a read also the lock reads. A read waits in one
// of two ways:
//
//   - For its own keys, it holds neither lock; see unlocked. It adds the results to the transaction afterwards, and
//     only if they fit what the other goroutines have seen meanwhile.
//   - To choose or advance the run's state, it keeps reads, because every other read depends on that state; see lend.
//
// So a write never waits for a request.
type txnLock struct {
	clerk       *Clerk
	set         *workset.Set
	reads, data queueLock
	changes     queueLock // see Exclusively; it precedes the other locks
	// isReader is set while one call holds both locks.
	isReader bool
	// shared is locked together with reads, once Txn.Snapshot has created it.
	shared *sharedView

	mu    sync.Mutex
	calls int // in progress, with or without a lock
	// refusal is the error of every new call, once the transaction is closed.
	refusal    error
	isFinished bool // Commit or Abort has begun
	hasRead    bool // the function may have seen a value
}

// queueLock is a mutex whose holder may wait. It is granted in the order of arrival.
type queueLock struct {
	mu      sync.Mutex
	isHeld  bool
	waiters []chan struct{}
}

func (q *queueLock) tryLock() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	wasHeld := q.isHeld
	q.isHeld = true
	return !wasHeld
}

// lock reports false if ctx ends first.
func (q *queueLock) lock(ctx context.Context, e env.Env) bool {
	q.mu.Lock()
	if !q.isHeld {
		q.isHeld = true
		q.mu.Unlock()
		return true
	}
	granted := make(chan struct{}, 1)
	q.waiters = append(q.waiters, granted)
	q.mu.Unlock()
	// If the same context has ended the holder's wait, the error must still say what this one has waited for.
	if _, isGranted := env.Receive(ctx, e, granted); isGranted && ctx.Err() == nil {
		return true
	}
	if !q.withdraw(granted) {
		q.unlock()
	}
	return false
}

// withdraw removes a waiter, and reports false if that has already been granted the lock.
func (q *queueLock) withdraw(waiter chan struct{}) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	i := slices.Index(q.waiters, waiter)
	if i >= 0 {
		q.waiters = slices.Delete(q.waiters, i, i+1)
	}
	return i >= 0
}

func (q *queueLock) unlock() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.isHeld = len(q.waiters) > 0
	if q.isHeld {
		q.waiters[0] <- struct{}{}
		q.waiters = q.waiters[1:]
	}
}

// enterRead begins a read, and leave ends it.
func (l *txnLock) enterRead(ctx context.Context) error {
	if err := l.begin(); err != nil {
		return err
	}
	err := l.acquire(ctx)
	if err != nil {
		l.leave()
	}
	return err
}

// enterWrite begins a call that neither waits nor reads, and leave ends it.
func (l *txnLock) enterWrite() error {
	err := l.begin()
	if err == nil {
		l.lockData()
	}
	return err
}

func (l *txnLock) leave() {
	hasRead := l.set.HasRead()
	l.release()
	l.mu.Lock()
	defer l.mu.Unlock()
	l.hasRead = l.hasRead || hasRead
	l.calls--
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

func (l *txnLock) lockData() { l.data.lock(context.Background(), l.clerk.env) }

// acquire waits for both locks. If ctx ends or the transaction is closed meanwhile, the caller gets only data, and must
// end its call without using the run.
func (l *txnLock) acquire(ctx context.Context) error {
	if !l.reads.lock(ctx, l.clerk.env) {
		l.lockData()
		cause := fmt.Errorf("%w: another read of the transaction waits for %s", ctxerr.Cause(ctx), l.describeAwaited())
		return l.clerk.link.Unavailable(ctx, cause)
	}
	if err := l.closedError(); err != nil {
		l.reads.unlock()
		l.lockData()
		return err
	}
	l.shared.lock()
	l.lockData()
	l.isReader = true
	return nil
}

// describeAwaited names the groups for which a read can wait while it lends the data.
func (l *txnLock) describeAwaited() string {
	shards := l.clerk.link.ShardsOf(l.set.Reads.Keys(), nil)
	for _, scan := range l.set.Scans {
		shards = append(shards, l.clerk.router.Map().Holding(scan.Covers.From, scan.Covers.To)...)
	}
	slices.Sort(shards)
	groups := groupname.Phrase(0)
	for _, shard := range slices.Compact(shards) {
		groups += " or " + groupname.Phrase(uint32(shard))
	}
	return groups
}

// release gives up the locks that the caller holds.
func (l *txnLock) release() {
	if l.isReader {
		l.isReader = false
		l.shared.unlock()
		l.reads.unlock()
	}
	l.data.unlock()
}

// unlocked releases the locks of a read during a wait, which must not use the transaction. Other calls may change
// anything meanwhile. If it cannot get them back, the error is ErrUnavailable or that of a closed transaction; see
// acquire. For any caller but a read, it only calls wait.
func (l *txnLock) unlocked(ctx context.Context, wait func() error) error {
	if !l.isReader { // rule: ReadsWaitUnlocked (true)
		return wait()
	}
	l.release()
	failure := wait()
	if err := l.acquire(ctx); err != nil && !errors.Is(failure, ErrUnavailable) {
		return err
	}
	return failure
}

// lend lets writes pass a read until reclaim. The read may use the run's state and timestamps meanwhile, and look at
// its reads and scans. For any other caller, lend does nothing.
func (l *txnLock) lend() (isLent bool) {
	if !l.isReader { // rule: WritesPassAdvance (true)
		return false
	}
	l.isReader = false
	l.data.unlock()
	return true
}

func (l *txnLock) reclaim(isLent bool) {
	if isLent {
		l.lockData()
		l.isReader = true
	}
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

// finish is close for Commit and Abort, of which only one call succeeds. That one must call leaveFinished.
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

func (l *txnLock) leaveFinished() {
	l.shared.unlock()
	l.end()
}

// Replacement implements callopt.Writes. A transaction that has ended has none.
func (l *txnLock) Replacement(key string) (txn.WriteEntry, bool) {
	if l.enterWrite() != nil {
		return txn.WriteEntry{}, false
	}
	defer l.leave()
	write, found := l.set.Writes.Get(key)
	return write, found && write.Kind <= txn.Delete
}

// Exclusively implements callopt.Writes. The transaction cannot commit a part of the change.
func (l *txnLock) Exclusively(ctx context.Context, change func() error, prefetch func()) error {
	if err := l.begin(); err != nil {
		return err
	}
	defer l.end()
	if !l.changes.tryLock() {
		if prefetch != nil {
			prefetch()
		}
		if !l.changes.lock(ctx, l.clerk.env) {
			cause := fmt.Errorf("%w: another goroutine of the transaction writes a table or a tree", ctxerr.Cause(ctx))
			return l.clerk.link.Unavailable(ctx, cause)
		}
	}
	defer l.changes.unlock()
	return change()
}

// sideRun is what one get uses instead of the transaction while it waits.
type sideRun struct {
	control.Run
	found workset.Set
}

// newSideRun returns an empty sideRun, which the caller must free.
func (c *Clerk) newSideRun() *sideRun {
	side, isReused := c.sideRuns.Get().(*sideRun)
	if !isReused {
		side = &sideRun{}
	}
	side.found.Init()
	return side
}

func (c *Clerk) freeSideRun(side *sideRun) {
	side.Prefetch.Discard()
	*side = sideRun{}
	c.sideRuns.Put(side)
}

// waitAside is txnLock.unlocked for requests that use a side run.
func (t *Txn) waitAside(ctx context.Context, side *sideRun, wait func() error) error {
	side.Run = t.run.Fork(&side.found)
	err := t.lock.unlocked(ctx, wait)
	if err == nil {
		t.run.Join(&side.Run)
	}
	return err
}

// addReads adds the values that a get has found.
func (t *Txn) addReads(found *workset.Set) {
	for _, read := range found.Reads.All {
		t.addRead(read)
	}
}

// addRead omits a value if other calls have read its key meanwhile, or have left no room for it.
func (t *Txn) addRead(read workset.Read) {
	oid := read.Entry.OID
	if t.set.Reads.Has(oid) { // rule: FirstValueStays
		return
	}
	if _, limit := t.set.CheckReads(oid); limit == nil {
		t.set.AddRead(read)
	}
}
