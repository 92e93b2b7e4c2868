package gateway

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"iter"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/base/ctxerr"
	"github.com/viewline/viewline/internal/parts/callopt"
	"github.com/viewline/viewline/txn"
)

const (
	// turnIdleTimeout is how long a turn waits for its client's next request. No shard keeps a reservation for longer.
	turnIdleTimeout = 10 * time.Second
	// turnLifetimeMax limits the turns of clients that do not describe their call.
	turnLifetimeMax = time.Minute
	// The limits of all turns of a gateway. Beyond them, transactions run without a turn.
	turnsMax, turnBytesMax = 2048, 64 << 20
	// keyOverheadBytes is the approximate memory that a transaction needs for a key, besides the key and its value.
	keyOverheadBytes = 256
)

// turn is a call of Clerk.Update that lasts for several requests, and so keeps a transaction's place in the wait
// queues. The call is a coroutine, whose function yields its Txn to the requests. One request at a time owns a turn; in
// between, the turnTable does.
type turn struct {
	id     turnID
	entry  *poolEntry
	ctx    context.Context
	cancel context.CancelCauseFunc
	// deadline is when the client gives up, as of its latest request.
	deadline atomic.Pointer[time.Time]
	hasToken bool // it has been parked

	next func() (*clerk.Txn, bool)
	stop func()
	tx   *clerk.Txn // of the current run; nil once Update has returned
	// result is what the function returns when it resumes, and afterwards what Update has returned.
	result error

	// at is the snapshot of the client's current run, and seen is all that the run has read from it.
	at   timestamp
	seen []readSet

	bytes int // its share of turnTable.bytes
	idle  *time.Timer
}

// turnID is random. Its token is a read set with no reads and the ID as its fingerprint, which never validates.
// So a commit with the token in seen is a conflict everywhere but in the turn, even at a gateway without turns.
type turnID = [sha256.Size]byte

// isToken reports whether a read set is the token of a turn.
func (s *readSet) isToken() bool {
	return s != nil && len(s.keys)+len(s.ranges) == 0 && s.sum != newFingerprint().sum()
}

// renewID invalidates the turn's token.
func (t *turn) renewID() { _, _ = rand.Read(t.id[:]) } // it never fails

// setTimeout sets the deadline by which the clerk decides how long the turn may wait.
func (t *turn) setTimeout(timeout time.Duration) {
	deadline := time.Now().Add(timeout)
	t.deadline.Store(&deadline)
}

// begin starts a call of Update, and returns at its first run.
func (t *turn) begin() {
	t.next, t.stop = iter.Pull(func(yield func(*clerk.Txn) bool) {
		t.result = t.entry.clerk.Update(t.ctx, func(tx *clerk.Txn) error {
			if !yield(tx) {
				return t.ctx.Err() // see turnTable.end
			}
			return t.result
		})
	})
	t.tx, _ = t.next()
}

// commit runs a commit's step until Update returns, or until the client has to run its transaction again. In that case
// the turn stays open with a new token, and holds all that the step has read.
func (t *turn) commit(ctx context.Context, run step) (timestamp, error) {
	defer context.AfterFunc(ctx, func() { t.cancel(ctxerr.Cause(ctx)) })()
	t.at, t.seen = 0, nil
	t.renewID()
	// Only a fresh Txn has nothing but the current reads of this step. After a conflict in any other, Update validates
	// the reads. If the turn had expired, the shard then counts the conflict, and the clerk asks for a longer turn.
	for fresh := false; t.tx != nil; fresh = true {
		tx := t.tx
		t.result = run(ctx, tx)
		if fresh && isConflict(t.result) {
			break
		}
		t.tx, _ = t.next()
		switch {
		case t.tx != nil:
		case t.result == nil:
			return timestamp(tx.Timestamp()), nil
		case !fresh && (isConflict(t.result) || errors.Is(t.result, txn.ErrLimit)): // earlier reads count for limits
			t.begin()
		}
	}
	return 0, t.result
}

// isOpen reports whether there is a turn, and it can serve another request.
func (t *turn) isOpen() bool { return t != nil && t.tx != nil }

// turnTable limits the turns of a gateway, and holds those that are waiting for a request.
type turnTable struct {
	clerks *pool

	mu           sync.Mutex
	parked       map[turnID]*turn
	count, bytes int // of all turns, parked or not
	closed       bool
}

// open returns a new turn that the caller must park or end, or nil if there is no room. The timeout is its lifetime,
// unless it excludes the client's function.
func (table *turnTable) open(entry *poolEntry, timeout time.Duration, client clientCall) *turn {
	if !table.admit() {
		return nil
	}
	table.clerks.retain(entry)
	t := &turn{entry: entry}
	t.setTimeout(timeout)
	t.ctx, t.cancel = context.WithCancelCause(callopt.WithSchedule(context.Background(), callopt.Schedule{
		Began: client.began, FirstRun: client.firstRun, ExcludesFunction: client.excludesFunction,
		Deadline: func() time.Time { return *t.deadline.Load() }, IsConflict: isConflict,
	}))
	if !client.excludesFunction {
		var release context.CancelFunc
		t.ctx, release = context.WithTimeout(t.ctx, timeout)
		context.AfterFunc(t.ctx, release)
	}
	t.renewID()
	t.begin()
	return t
}

func (table *turnTable) admit() bool {
	table.mu.Lock()
	defer table.mu.Unlock()
	if table.closed || table.count >= turnsMax {
		return false
	}
	table.count++
	return true
}

// park keeps a turn, which has grown by some bytes, for its next request. It returns the token, or nil if there is no
// room; the caller then still owns the turn.
func (table *turnTable) park(t *turn, bytes int) *readSet {
	table.mu.Lock()
	defer table.mu.Unlock()
	if table.closed || table.bytes+bytes > turnBytesMax || t.ctx.Err() != nil {
		return nil
	}
	table.bytes += bytes
	t.bytes += bytes
	t.hasToken = true
	id, idle := t.id, turnIdleTimeout
	if deadline, limited := t.ctx.Deadline(); limited {
		idle = min(idle, time.Until(deadline))
	}
	t.idle = time.AfterFunc(idle, func() { table.end(table.take(id, t.entry)) })
	table.parked[id] = t
	return &readSet{sum: id}
}

// take returns a parked turn that the caller must park or end. It returns nil unless the turn was opened with the same
// credentials.
func (table *turnTable) take(id turnID, entry *poolEntry) *turn {
	table.mu.Lock()
	defer table.mu.Unlock()
	t := table.parked[id]
	if t == nil || t.entry != entry {
		return nil
	}
	delete(table.parked, id)
	t.idle.Stop()
	return t
}

// readsOf returns the reads of a parked turn's current run.
func (table *turnTable) readsOf(id turnID, entry *poolEntry) []readSet {
	table.mu.Lock()
	defer table.mu.Unlock()
	if t := table.parked[id]; t != nil && t.entry == entry {
		return slices.Clone(t.seen)
	}
	return nil
}

// end releases a turn, if it is not nil. Its context ends first, so that Update returns without validating the reads.
func (table *turnTable) end(t *turn) {
	if t == nil {
		return
	}
	t.cancel(nil)
	t.stop()
	table.clerks.release(t.entry)
	table.mu.Lock()
	defer table.mu.Unlock()
	table.count--
	table.bytes -= t.bytes
}

// close ends the parked turns. The others end with their requests.
func (table *turnTable) close() {
	table.mu.Lock()
	parked := table.parked
	table.parked, table.closed = nil, true
	table.mu.Unlock()
	for _, t := range parked {
		t.idle.Stop()
		table.end(t)
	}
}
