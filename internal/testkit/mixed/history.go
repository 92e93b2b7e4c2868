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

// History records what clients and watchers were told. It is safe for concurrent use.
type History struct {
	began   time.Time
	objects []string
	ranges  []clerk.Range

	mu           sync.Mutex // guards what follows
	transactions []check.Transaction
	unknown      []lost
	counts       Counts
	past         map[txn.Timestamp]int // how many clients are reading as of an earlier snapshot
	watchers     []*watcher
	err          error // the first one that must not be
}

// lost is an update whose outcome is unknown.
type lost struct {
	attempt txn.Attempt
	writes  []txn.WriteEntry
	start   uint64
}

// objectsEach is the number of objects with each prefix.
const objectsEach = 24

// object returns the name of the nth object with a prefix.
func object(prefix string, n int) string { return fmt.Sprintf("%s%02d", prefix, n) }

// Middle returns the name by which a cluster that places objects by range can divide those with a prefix among two shards.
func Middle(prefix string) string { return object(prefix, objectsEach/2) }

// New returns an empty history that begins now, for objects with some prefixes. There must be no such objects yet.
func New(prefixes ...string) *History {
	h := &History{began: time.Now(), past: map[txn.Timestamp]int{}}
	for _, prefix := range prefixes {
		h.ranges = append(h.ranges, clerk.Prefix(prefix))
		for n := range objectsEach {
			h.objects = append(h.objects, object(prefix, n))
		}
	}
	return h
}

// Hooks returns the hooks that every Clerk of a Client needs. No other Client may use such a clerk.
func (h *History) Hooks() clerk.Hooks {
	return clerk.Hooks{Committed: h.committed, Viewed: h.viewed}
}

func (h *History) committed(c clerk.Committed) {
	t := check.Transaction{TS: c.Attempt.TS, Reads: readsOf(c.Reads), Ranges: c.Ranges, Writes: check.WritesOf(c.Writes)}
	for _, condition := range c.Conditions {
		read := check.Read{OID: condition.OID, Present: condition.Present, AnyVersion: true}
		if read.Present {
			read.Bytes = new(append([]byte{}, condition.Value...))
		}
		t.Reads = append(t.Reads, read)
	}
	h.add(t, c.Began, c.Answered)
}

// agoMin is the least age of a ViewAgo. Another View does not take that long. agoSlack is how much older than its age a snapshot may be
// after changes of the coordinator's primary.
const (
	agoMin   = operationTimeout + time.Second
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
		v.Began = h.began // it need not have what was acknowledged since
	}
	if v.Answered.Sub(v.Began) >= agoMin {
		v.Began = v.Began.Add(-agoSlack)
	}
	h.add(check.Transaction{TS: v.Timestamp, Snapshot: true, Reads: readsOf(v.Reads), Ranges: v.Ranges}, v.Began, v.Answered)
}

// readsOf leaves out the versions of absent objects: one that has expired has none that a write has.
func readsOf(seen []clerk.Read) []check.Read {
	reads := make([]check.Read, len(seen))
	for i, read := range seen {
		reads[i] = check.Read{OID: read.OID, Version: read.Version, Present: read.Present, AnyVersion: !read.Present}
		if read.Present {
			reads[i].Bytes = new(append([]byte{}, read.Bytes...))
		}
	}
	return reads
}

func (h *History) add(t check.Transaction, began, answered time.Time) {
	t.Start, t.End = h.stamp(began), h.stamp(answered)
	h.mu.Lock()
	defer h.mu.Unlock()
	h.transactions = append(h.transactions, t)
	h.counts.Scans += len(t.Ranges)
	if t.Snapshot {
		h.counts.Views++
	} else {
		h.counts.Updates++
	}
}

// after records what an object was right after a transaction, as that was told.
func (h *History) after(ts txn.Timestamp, seen check.Read) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.transactions = append(h.transactions, check.Transaction{TS: ts, Snapshot: true, Reads: []check.Read{seen}})
	h.counts.Sums++
}

// stamp converts a time to the history's clock; never 0. A ViewAgo may have begun before the history.
func (h *History) stamp(t time.Time) uint64 { return uint64(max(t.Sub(h.began), 0)) + 1 }

func (h *History) room() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return len(h.transactions) < transactionsMax && h.err == nil
}

// isImpossible reports whether no fault of the cluster explains an error.
func isImpossible(err error) bool {
	return slices.ContainsFunc([]error{
		ErrWrong, clerk.ErrRefused, clerk.ErrUnfit, clerk.ErrUpgrade, clerk.ErrSnapshotTooOld, clerk.ErrFutureTimestamp, clerk.ErrScan, clerk.ErrExpiry,
		clerk.ErrConcurrentUse, clerk.ErrTxnDone,
	}, func(wrong error) bool { return errors.Is(err, wrong) })
}

// note records how a transaction ended that the hooks have not seen.
func (h *History) note(err error, start uint64, writes []txn.WriteEntry) {
	h.mu.Lock()
	defer h.mu.Unlock()
	var unknown *clerk.UnknownError
	if errors.As(err, &unknown) {
		h.unknown = append(h.unknown, lost{attempt: unknown.Attempt, writes: writes, start: start})
		h.counts.Unknown++
		return
	}
	h.counts.Refused++
	if h.err == nil && isImpossible(err) {
		h.err = fmt.Errorf("%w: %w", ErrWrong, err)
	}
}

// Settle finds out what became of the updates whose outcome is unknown. Shards remember outcomes only for a limited time, so a long run
// must call it regularly. Clients may be running.
func (h *History) Settle(ctx context.Context, c *clerk.Clerk) error {
	h.mu.Lock()
	open := h.unknown
	h.unknown = nil
	h.mu.Unlock()
	for i, u := range open {
		outcome, err := c.Outcome(ctx, u.attempt)
		h.mu.Lock()
		if err != nil {
			h.unknown = append(h.unknown, open[i:]...) // for the next call
			h.mu.Unlock()
			return fmt.Errorf("variety: outcome of %v: %w", u.attempt, err)
		}
		if outcome.Committed {
			h.counts.Settled++
			h.transactions = append(h.transactions, check.Transaction{TS: outcome.Attempt.TS, Start: u.start, Writes: check.WritesOf(u.writes)})
		}
		h.mu.Unlock()
	}
	return nil
}

// Counts may be called while clients run.
func (h *History) Counts() Counts {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.counts
}

// Check asks for the outcomes that are still unknown, lets the watchers come to the end of what has happened, and compares everything.
// No client may be running. The errors are an ErrWrong, which also has what package check says, and those of Settle.
func (h *History) Check(ctx context.Context, c *clerk.Clerk) error {
	if err := h.Settle(ctx, c); err != nil {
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
	err := check.Strict(h.transactions)
	if err == nil {
		err = check.Watches(h.transactions, watches...)
	}
	if err != nil {
		return fmt.Errorf("%w: %w", ErrWrong, err)
	}
	return nil
}
