package mixed

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/viewline/viewline/check"
	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/testkit/recorder"
	"github.com/viewline/viewline/txn"
)

// ErrWrong means that the history is not strictly serializable, a watcher was told something else, or a clerk returned an error that no fault explains.
var ErrWrong = errors.New("variety: a client was told something wrong")

// transactionsMax limits the length of a history, and so its memory to some 700 MB. Clients stop when it is reached.
const transactionsMax = 1_000_000

// Counts are the transactions and changes of a history.
type Counts struct {
	// Updates and Views are the transactions that were checked. Scans are the ranges that they have read.
	Updates int `json:"updates"`
	Views   int `json:"views"`
	Scans   int `json:"scans"`
	// Past are the Views as of an earlier snapshot.
	Past int `json:"past"`
	// Sums are the additions within bounds whose sum was checked.
	Sums int `json:"sums"`
	// Unknown counts the updates whose outcome was unknown at first. Settled of them turned out to have happened.
	Unknown int `json:"unknown"`
	Settled int `json:"settled"`
	// Refused counts updates that certainly did not happen, and reads without an answer.
	Refused int `json:"refused"`
	// Watchers were told of Changes, all together. Expired of them are objects whose time was over.
	Watchers int `json:"watchers"`
	Changes  int `json:"changes"`
	Expired  int `json:"expired"`
}

// History is the mixed workload. It records the results of clients and the events of watchers. It is safe for concurrent use.
type History struct {
	objects   []string
	ranges    []clerk.Range
	recorder  *recorder.Recorder
	lastViews sync.Map // client ID -> lastView

	mu       sync.Mutex            // guards the fields below
	counts   Counts                // except those that the recorder keeps
	past     map[txn.Timestamp]int // the number of ViewAt calls in flight, by timestamp
	watchers []*watcher
	err      error // the first error that no fault explains
}

// lastView is the most recent snapshot of a client.
type lastView struct {
	timestamp txn.Timestamp
	taken     time.Time
}

// objectsEach is the number of objects with each prefix.
const objectsEach = 24

// object returns the name of the nth object with a prefix.
func object(prefix string, n int) string { return fmt.Sprintf("%s%02d", prefix, n) }

// Middle returns the name by which a cluster that places objects by range can divide those with a prefix among two shards.
func Middle(prefix string) string { return object(prefix, objectsEach/2) }

// New returns an empty history that begins now, for objects with some prefixes. There must be no such objects yet.
func New(prefixes ...string) *History {
	h := &History{recorder: recorder.New(recorder.Options{KeepValues: true}), past: map[txn.Timestamp]int{}}
	for _, prefix := range prefixes {
		h.ranges = append(h.ranges, clerk.Prefix(prefix))
		for n := range objectsEach {
			h.objects = append(h.objects, object(prefix, n))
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

// agoMin is the least age of a ViewAgo. Another View does not take that long. agoSlack is how much older than its age a snapshot may be
// after changes of the coordinator's primary.
const (
	agoMin   = StepTimeout + time.Second
	agoSlack = 10 * time.Second
)

// lookBack notes that a client reads as of an earlier snapshot, until it calls what is returned.
func (h *History) lookBack(ts txn.Timestamp) (end func()) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.past[ts]++
	return func() {
		h.mu.Lock()
		defer h.mu.Unlock()
		if h.past[ts]--; h.past[ts] == 0 {
			delete(h.past, ts)
		}
	}
}

// isPast reports whether a client reads as of this snapshot again, and counts that.
func (h *History) isPast(ts txn.Timestamp) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.past[ts] == 0 {
		return false
	}
	h.counts.Past++
	return true
}

func (h *History) viewed(v clerk.Viewed) {
	if h.isPast(v.Timestamp) {
		v.Began = time.Time{} // it need not have what was acknowledged since
	}
	if v.Answered.Sub(v.Began) >= agoMin {
		v.Began = v.Began.Add(-agoSlack)
	}
	h.recorder.Viewed(v)
}

// after records what an object was right after a transaction, as that was told.
func (h *History) after(ts txn.Timestamp, seen check.Read) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.recorder.Add(check.Transaction{TS: ts, Snapshot: true, Reads: []check.Read{seen}})
	h.counts.Sums++
}

func (h *History) room() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return len(h.recorder.History()) < transactionsMax && h.err == nil
}

// isImpossible reports whether no fault of the cluster explains an error.
func isImpossible(err error) bool {
	return slices.ContainsFunc([]error{
		ErrWrong, clerk.ErrRefused, clerk.ErrUnfit, clerk.ErrUpgrade, clerk.ErrSnapshotTooOld, clerk.ErrFutureTimestamp, clerk.ErrScan, clerk.ErrExpiry,
		clerk.ErrConcurrentUse, clerk.ErrTxnDone,
	}, func(wrong error) bool { return errors.Is(err, wrong) })
}

// note records how a transaction ended that the hooks have not seen.
func (h *History) note(err error, began time.Time, writes []txn.WriteEntry) {
	h.mu.Lock()
	defer h.mu.Unlock()
	var unknown *clerk.UnknownError
	if errors.As(err, &unknown) {
		h.recorder.AddUnknown(clerk.Committed{Attempt: unknown.Attempt, Began: began, Writes: writes})
		return
	}
	h.counts.Refused++
	if h.err == nil && isImpossible(err) {
		h.err = fmt.Errorf("%w: %w", ErrWrong, err)
	}
}

// Resolve looks up the unknown outcomes of updates; see recorder.Unresolved. It may run concurrently with Step.
func (h *History) Resolve(ctx context.Context, c *clerk.Clerk) error {
	return h.recorder.Resolve(ctx, c)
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

// Check asks for the outcomes that are still unknown, lets the watchers come to the end of what has happened, and compares everything.
// No client may be running. The errors are an ErrWrong, which also has what package check says, and those of Settle.
func (h *History) Check(ctx context.Context, c *clerk.Clerk) error {
	if err := h.Resolve(ctx, c); err != nil {
		return err
	}
	watches, err := h.endWatches(ctx, c)
	if err != nil {
		return err
	}
	return h.judge(watches)
}

func (h *History) judge(watches []check.Watch) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.err != nil {
		return h.err
	}
	history := h.recorder.History()
	err := check.Strict(history)
	if err == nil {
		err = check.Watches(history, watches...)
	}
	if err != nil {
		return fmt.Errorf("%w: %w", ErrWrong, err)
	}
	return nil
}
