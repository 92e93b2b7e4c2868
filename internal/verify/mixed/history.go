package mixed

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/verify/check"
	"github.com/viewline/viewline/internal/verify/recorder"
	"github.com/viewline/viewline/internal/verify/stamplog"
	"github.com/viewline/viewline/txn"
)

// ErrViolation means that the history is not strictly serializable, that a watcher's events do not match it, or that a
// clerk returned an error that no fault explains.
var ErrViolation = errors.New("mixed workload: consistency violation")

// transactionsMax limits the length of a history, and so its memory to some 700 MB. Clients stop when it is reached.
const transactionsMax = 1_000_000

// Counts are the transactions and changes of a history.
type Counts struct {
	// Updates and Views count the checked transactions, and Scans the ranges that they read.
	Updates int `json:"updates"`
	Views   int `json:"views"`
	Scans   int `json:"scans"`
	// Past counts the calls of ViewAt.
	Past int `json:"past"`
	// Sums counts the calls of AddWithin whose result was checked.
	Sums int `json:"sums"`
	// Unknown counts the updates whose outcome was unknown at first. Settled of them turned out to have committed.
	Unknown int `json:"unknown"`
	Settled int `json:"settled"`
	// Refused counts the updates that definitely had no effect, and the reads that failed.
	Refused int `json:"refused"`
	// Changes counts the events that all Watchers together received. Expired of them report an expired key.
	Watchers int `json:"watchers"`
	Changes  int `json:"changes"`
	Expired  int `json:"expired"`
}

// History is the mixed workload. It records the results of clients and the events of watchers. It is safe for concurrent use.
type History struct {
	// FullDisks allows any snapshot to be too old. A shard shortens its history while a disk is nearly full, and its
	// next primary does not know that cause.
	FullDisks bool

	keys      []string
	ranges    []clerk.Range
	recorder  *recorder.Recorder
	lastViews sync.Map // client ID -> lastView

	unresolved recorder.Unresolved[*witness]
	following  sync.Mutex // guards the entries of the follower
	follower   stamplog.Follower

	mu       sync.Mutex            // guards the fields below
	counts   Counts                // except those that the recorder keeps
	past     map[txn.Timestamp]int // the number of ViewAt calls in flight, by timestamp
	watchers []*watcher
	// witnesses are those of the committed transactions, by timestamp.
	witnesses map[txn.Timestamp]*witness
	err       error // the first error that no fault explains
	failure   error // see Failure
}

// lastView is the most recent snapshot of a client.
type lastView struct {
	timestamp txn.Timestamp
	taken     time.Time
}

// keysPerPrefix is the number of keys with each prefix.
const keysPerPrefix = 24

// key returns the nth key with a prefix.
func key(prefix string, n int) string { return fmt.Sprintf("%s%02d", prefix, n) }

// Middle returns the split key that divides the keys with a prefix evenly between two shards.
func Middle(prefix string) string { return key(prefix, keysPerPrefix/2) }

// New returns an empty history that begins now. It uses keys with the given prefixes, which must not exist yet.
func New(prefixes ...string) *History {
	h := &History{recorder: recorder.New(recorder.Options{KeepValues: true}), past: map[txn.Timestamp]int{}}
	h.witnesses = map[txn.Timestamp]*witness{}
	h.follower.Log = stamplog.Log(slices.Max(prefixes) + "log/") // beyond the reach of deleteRange
	for _, prefix := range prefixes {
		h.ranges = append(h.ranges, clerk.Prefix(prefix))
		for n := range keysPerPrefix {
			h.keys = append(h.keys, key(prefix, n))
		}
	}
	return h
}

// Hooks returns the hooks for the clerks of this workload. Other workloads must not use those clerks.
func (h *History) Hooks() clerk.Hooks {
	return clerk.Hooks{Committed: h.recorder.Committed, Viewed: h.viewed}
}

// Setup does nothing, because the keys start out absent. Watchers are started with Watch.
func (*History) Setup(context.Context, *clerk.Clerk) error { return nil }

// agoMin is the smallest age of a ViewAgo, and longer than any View can take. agoSlack is how much older than requested
// the snapshot may be after the coordinator's primary has changed.
const (
	agoMin   = StepTimeout + time.Second
	agoSlack = 10 * time.Second
)

// beginViewAt registers a ViewAt call until end is called.
func (h *History) beginViewAt(ts txn.Timestamp) (end func()) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.past[ts]++
	return func() {
		h.mu.Lock()
		defer h.mu.Unlock()
		h.past[ts]--
		if h.past[ts] == 0 {
			delete(h.past, ts)
		}
	}
}

// countViewAt reports whether a ViewAt call is reading this snapshot, and if so counts it.
func (h *History) countViewAt(ts txn.Timestamp) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.past[ts] == 0 {
		return false
	}
	h.counts.Past++
	return true
}

func (h *History) viewed(v clerk.Viewed) {
	if h.countViewAt(v.Timestamp) {
		v.Began = time.Time{} // the snapshot need not contain recent writes
	}
	if v.Answered.Sub(v.Began) >= agoMin {
		v.Began = v.Began.Add(-agoSlack)
	}
	h.recorder.Viewed(v)
}

// addReadAfter records the value that a transaction returned for a key as a read right after that transaction.
func (h *History) addReadAfter(ts txn.Timestamp, seen check.Read) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.recorder.Add(check.Transaction{TS: ts, Snapshot: true, Reads: []check.Read{seen}})
	h.counts.Sums++
}

func (h *History) canContinue() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return len(h.recorder.History()) < transactionsMax && h.err == nil
}

// isUnexpected reports whether an error cannot be explained by a fault.
func isUnexpected(err error) bool {
	limit, limited := errors.AsType[*txn.LimitError](err)
	if limited && strings.Contains(limit.Name, "has shortened its history") && !errors.Is(err, ErrViolation) {
		return false // a shard at its memory limit may keep less history than a fault lasts
	}
	return slices.ContainsFunc([]error{
		ErrViolation, clerk.ErrRefused, clerk.ErrUnfit, clerk.ErrUpgrade, clerk.ErrSnapshotTooOld, clerk.ErrFutureTimestamp, clerk.ErrScan, clerk.ErrExpiry,
		clerk.ErrConcurrentUse, clerk.ErrTxnDone,
	}, func(wrong error) bool { return errors.Is(err, wrong) })
}

// recordFailure records a transaction that returned an error, which the hooks do not report.
func (h *History) recordFailure(err error, began time.Time, writes []txn.WriteEntry) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.failure == nil && !errors.Is(err, clerk.ErrCondition) && !errors.Is(err, clerk.ErrBounds) {
		h.failure = err
	}
	var unknown *clerk.UnknownError
	if errors.As(err, &unknown) {
		h.recorder.AddUnknown(clerk.Committed{Attempt: unknown.Attempt, Began: began, Writes: writes})
		return
	}
	h.counts.Refused++
	if h.err == nil && isUnexpected(err) && !(h.FullDisks && errors.Is(err, clerk.ErrSnapshotTooOld)) {
		h.err = fmt.Errorf("%w: %w", ErrViolation, err)
	}
}

// Failure returns the first error of a call, other than a condition or bound that did not hold. Check tolerates those that
// a fault explains.
func (h *History) Failure() error {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.failure
}

// Resolve looks up the unknown outcomes of updates; see recorder.Unresolved. It may run concurrently with Step.
func (h *History) Resolve(ctx context.Context, c *clerk.Clerk) error {
	return errors.Join(h.recorder.Resolve(ctx, c), h.resolveWitnesses(ctx, c))
}

// Counts may be called while clients run.
func (h *History) Counts() Counts {
	h.mu.Lock()
	defer h.mu.Unlock()
	counts, recorded := h.counts, h.recorder.Counts()
	counts.Updates, counts.Views, counts.Scans = recorded.Updates, recorded.Views, recorded.Scans
	counts.Unknown, counts.Settled = recorded.Unknown, recorded.UnknownCommitted
	return counts
}

// Check resolves the unknown outcomes, waits for the watchers and the follower to catch up, and checks what they and
// the clients have seen. The error is an ErrViolation, which wraps that of the check, or the error of a request.
func (h *History) Check(ctx context.Context, c *clerk.Clerk) error {
	if err := h.Resolve(ctx, c); err != nil {
		return err
	}
	if err := h.finishFollowing(ctx, c); err != nil {
		return err
	}
	watches, err := h.stopWatchers(ctx, c)
	if err != nil {
		return err
	}
	return h.checkHistory(watches)
}

func (h *History) checkHistory(watches []check.Watch) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.err != nil {
		return h.err
	}
	history, err := h.withWitnesses()
	if err == nil {
		err = check.Strict(history)
	}
	if err == nil {
		err = h.checkLog()
	}
	if err == nil {
		err = check.Watches(history, watches...)
	}
	if err != nil {
		return fmt.Errorf("%w: %w", ErrViolation, err)
	}
	return nil
}
