// Package recorder converts what clerks report through clerk.Hooks into a history for package check.
//
// A history can be checked only if it contains every committed write. So every clerk that writes the keys needs the hooks, and a
// transaction that returned a *clerk.UnknownError must be passed to AddUnknown and resolved with Resolve.
package recorder

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/base/env"
	"github.com/viewline/viewline/internal/verify/check"
	"github.com/viewline/viewline/txn"
)

// Options configure a Recorder.
type Options struct {
	// KeepValues records the values themselves, for counterexamples, and names each transaction after its attempt. By
	// default only hashes are kept, which takes less time and memory.
	KeepValues bool
	// Limit is the size of the history at which Full is closed; 0 means no limit. A transaction counts as one for every ten keys
	// that it read, and at least as one.
	Limit int
	// Clock is the environment of the clerks. The default is the real one.
	Clock env.Env
}

// Counts are the statistics of a Recorder.
type Counts struct {
	// Updates and Views count the transactions that the hooks reported.
	Updates, Views int
	// UnknownCommitted counts the transactions of AddUnknown that were found to have committed.
	UnknownCommitted int
	// Aborts counts the aborted attempts by reason.
	Aborts map[txn.Reason]uint64
}

// Recorder collects a history. It is safe for concurrent use.
type Recorder struct {
	options Options
	start   time.Time
	full    chan struct{}
	unknown Unresolved[clerk.Committed]

	mu      sync.Mutex // guards the fields below
	history []check.Transaction
	size    int // in the unit of Options.Limit
	counts  Counts
}

// New returns an empty recorder whose clock starts now.
func New(options Options) *Recorder {
	options.Clock = env.Or(options.Clock)
	return &Recorder{
		options: options, start: options.Clock.Now(), full: make(chan struct{}),
		counts: Counts{Aborts: map[txn.Reason]uint64{}},
	}
}

// Hooks returns the hooks that record the transactions of a clerk.
func (r *Recorder) Hooks() clerk.Hooks {
	return clerk.Hooks{Committed: r.Committed, Viewed: r.Viewed, Aborted: r.Aborted}
}

// Committed records a committed update.
func (r *Recorder) Committed(c clerk.Committed) {
	t := r.convertUpdate(&c)
	t.End = r.Clock(c.Answered)
	r.add(t, &r.counts.Updates)
}

// Viewed records a snapshot read. The checker requires the snapshot to contain every transaction that was acknowledged before
// v.Began, so for a read of the past the caller must move v.Began back.
func (r *Recorder) Viewed(v clerk.Viewed) {
	t := check.Transaction{
		TS: v.Timestamp, Snapshot: true, Start: r.Clock(v.Began), End: r.Clock(v.Answered), Reads: r.convertReads(v.Reads, nil), Ranges: v.Ranges,
	}
	addKeyScans(&t, v.KeyRanges, v.Keys)
	r.add(t, &r.counts.Views)
}

// Aborted counts an aborted attempt.
func (r *Recorder) Aborted(v txn.Verdict) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.counts.Aborts[v.Reason]++
}

// Add appends a transaction that the caller has built. It is not counted in Counts.
func (r *Recorder) Add(t check.Transaction) { r.add(t, new(int)) }

// AddUnknown records an update whose outcome is unknown. The hooks do not report it, so the caller supplies at least Attempt, Began
// and Writes.
func (r *Recorder) AddUnknown(c clerk.Committed) {
	r.unknown.Add(c.Attempt, c)
}

// Resolve looks up the unknown outcomes, as Unresolved.Resolve does, and appends the updates that committed, without an end time.
func (r *Recorder) Resolve(ctx context.Context, c *clerk.Clerk) error {
	return r.unknown.Resolve(ctx, c, func(update clerk.Committed, outcome clerk.Outcome) {
		if outcome.Committed {
			update.Attempt = outcome.Attempt // has the final timestamp
			r.add(r.convertUpdate(&update), &r.counts.UnknownCommitted)
		}
	})
}

// add appends a transaction and increments a counter that r.mu guards.
func (r *Recorder) add(t check.Transaction, counter *int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.history = append(r.history, t)
	*counter++
	before := r.size
	r.size += max(1, len(t.Reads)/10)
	if before < r.options.Limit && r.size >= r.options.Limit {
		close(r.full)
	}
}

// Now returns the time on the clerks' clock.
func (r *Recorder) Now() time.Time { return r.options.Clock.Now() }

// Clock converts a time to the clock of the history. The result is at least 1, because an End of 0 means that there was no response.
func (r *Recorder) Clock(t time.Time) uint64 { return uint64(max(t.Sub(r.start), 0)) + 1 }

// Full returns a channel that is closed when the history reaches Options.Limit. Recording continues after that.
func (r *Recorder) Full() <-chan struct{} { return r.full }

// History returns the transactions recorded so far. It does not copy them.
func (r *Recorder) History() []check.Transaction {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.history
}

// Drain removes and returns the transactions recorded so far. It also returns the size of all that were ever recorded, in the unit
// of Options.Limit.
func (r *Recorder) Drain() (drained []check.Transaction, size int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	drained, r.history = r.history, make([]check.Transaction, 0, len(r.history))
	return drained, r.size
}

// Counts returns the current statistics.
func (r *Recorder) Counts() Counts {
	r.mu.Lock()
	defer r.mu.Unlock()
	counts := r.counts
	counts.Aborts = maps.Clone(counts.Aborts)
	return counts
}

func (r *Recorder) convertUpdate(c *clerk.Committed) check.Transaction {
	t := check.Transaction{TS: c.Attempt.TS, Start: r.Clock(c.Began), Reads: r.convertReads(c.Reads, c.Conditions), Ranges: c.Ranges}
	addKeyScans(&t, c.KeyRanges, c.Keys)
	if r.options.KeepValues {
		t.Name, t.Writes = c.Attempt.String(), check.WritesOf(c.Writes)
		return t
	}
	t.Writes = make([]check.Write, len(c.Writes))
	for i := range c.Writes {
		t.Writes[i] = HashedWrite(c.Writes[i])
	}
	return t
}

// HashedWrite converts a write. It keeps the entry only if a hash is not enough: for a TTL, an atomic operation, or a
// number to which one may be applied later.
func HashedWrite(w txn.WriteEntry) check.Write {
	converted := check.Write{OID: w.OID, Delete: w.Kind == txn.Delete, Hashed: true}
	if w.Kind == txn.Put {
		converted.Value = check.Hash(w.Value)
	}
	if !converted.Delete && (w.Lasts > 0 || w.Kind != txn.Put || isNumeric(w.Value)) {
		converted.Entry = new(w)
	}
	return converted
}

// isNumeric reports whether a value has only signs and digits.
func isNumeric(value []byte) bool {
	return !slices.ContainsFunc(value, func(b byte) bool { return (b < '0' || b > '9') && b != '-' && b != '+' })
}

// addKeyScans adds the scans that observed only which keys are present.
func addKeyScans(t *check.Transaction, ranges []txn.Range, keys []string) {
	t.Ranges = append(slices.Clip(t.Ranges), ranges...)
	for _, key := range keys {
		t.Reads = append(t.Reads, check.Read{OID: key, Present: true, AnyVersion: true})
	}
}

// convertReads converts the reads of a transaction. A condition that held is a read of an unknown version.
func (r *Recorder) convertReads(reads []clerk.Read, conditions []txn.Condition) []check.Read {
	converted := make([]check.Read, 0, len(reads)+len(conditions))
	add := func(read check.Read, value []byte) {
		if read.Present && r.options.KeepValues {
			read.Bytes = new(append([]byte{}, value...))
		} else if read.Present {
			read.Value = check.Hash(value)
		}
		converted = append(converted, read)
	}
	for _, read := range reads {
		add(check.Read{OID: read.OID, Version: read.Version, Present: read.Present}, read.Bytes)
	}
	for _, condition := range conditions {
		add(check.Read{OID: condition.OID, Present: condition.Present, AnyVersion: true}, condition.Value)
	}
	return converted
}
