package model

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/table"
	"github.com/viewline/viewline/tree"
	"github.com/viewline/viewline/txn"
)

// pastMax is the greatest age of a snapshot.
const pastMax = 3 * time.Second

// recordKind orders the records of one timestamp.
type recordKind int

const (
	update        recordKind = iota // a transaction of the application
	libraryWrites                   // the keys that a transaction wrote through a library
	view                            // reads at a timestamp
)

// record is what the application saw in one transaction or snapshot.
type record struct {
	kind recordKind
	ts   txn.Timestamp // 0 if it did not commit
	// start is zero for a snapshot of the past, and end for an unknown outcome.
	start, end time.Time
	unknown    txn.Attempt
	steps      []step
	entries    []string // appended to the log
}

// step is one call and its result.
type step struct {
	kind, arguments string
	got             string
	// replay performs the call on the model, and returns the result that it should have had.
	replay func(*state) (want string)
	// reads is the range of a get or a scan.
	reads       *clerk.Range
	usesLibrary bool
}

// add adds a step whose result is compared as text.
func (r *record) add(kind string, arguments, got any, replay func(*state) (want any)) {
	r.steps = append(r.steps, step{
		kind: kind, arguments: fmt.Sprint(arguments), got: fmt.Sprint(got),
		replay: func(s *state) string { return fmt.Sprint(replay(s)) },
	})
}

// addRead adds the step of a get or a scan.
func (r *record) addRead(kind string, within clerk.Range, arguments, got any, replay func(*state) (want any)) {
	r.add(kind, arguments, got, replay)
	r.steps[len(r.steps)-1].reads = &within
}

// addWrite adds a step without a result.
func (r *record) addWrite(kind string, arguments any, replay func(*state)) {
	r.add(kind, arguments, nil, func(s *state) any {
		replay(s)
		return nil
	})
}

// addResult adds the step of a call that the state may reject, in which case replay returns the error. The transaction
// continues after a rejection. Any other error is returned.
func (r *record) addResult(kind string, arguments, got any, err error, replay func(*state) (want any)) error {
	rejection := matching(err, clerk.ErrBounds, clerk.ErrNotFound, table.ErrDuplicate, tree.ErrNotFound, tree.ErrExists,
		tree.ErrNoParent, tree.ErrHasChildren, tree.ErrRevision, tree.ErrIntoItself, tree.ErrEphemeral,
		tree.ErrSessionExpired)
	switch {
	case errors.Is(err, clerk.ErrAborted): // an earlier AddBounded is out of bounds
		return err
	case rejection != nil:
		r.add(kind+", rejected", arguments, rejection, replay)
	case err != nil:
		return err
	default:
		r.add(kind, arguments, got, replay)
	}
	return nil
}

// finish stores a record, unless the error of its call means that it had no effect.
func (w *Workload) finish(r *record, err error) {
	if unknown, ok := unknownOutcome(err); ok {
		r.ts, r.unknown = 0, unknown.Attempt
		w.Count("unknown outcomes")
		w.unresolved.Add(unknown.Attempt, r)
	} else if err != nil {
		w.Count("failed calls")
		return
	} else {
		r.end = time.Now()
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.records = append(w.records, r)
}

// run is one run of a transaction function.
type run struct {
	record
	w      *Workload
	mix    *mix
	client *client
	reader clerk.Reader
	nodes  *tree.Reader // nil without Options.Libraries
	tx     *clerk.Txn   // nil in a snapshot
	// wrote has the plain keys that the run has written, and startsIfAbsent those whose first write is a SetIfAbsent.
	wrote, startsIfAbsent map[string]bool
	// keySteps are the steps that use no library. expected has the values of each key's conditions, as text.
	keySteps []step
	expected map[string][]string
	// readSteps counts the steps before the first call that may write, and mayHaveWritten is set by that call.
	readSteps      int
	mayHaveWritten bool
	// plain restricts the writes to puts and deletes.
	plain bool
	blind bool // see mix.blindCallers
	// For RunAlone: the run is from Begin, the error of its function, and the one that giveUp has chosen.
	began           bool
	failure, reason error
}

// perform makes a number of random calls. Some runs pause after each, so that other transactions commit meanwhile.
func (r *run) perform(ctx context.Context, count int) error {
	thinkTime := pick(r.w, 0, r.mix.thinkTimeMax, r.mix.thinkTimeMax)
	for count > 0 {
		next := pick(r.w, r.mix.calls...)
		if r.tx == nil && !next.readOnly {
			continue
		}
		if err := r.call(ctx, next); err != nil {
			return err
		}
		if thinkTime > 0 {
			r.w.pause(ctx, thinkTime)
		}
		count--
	}
	return nil
}

// call makes one call, and adds its steps to keySteps unless it uses a library.
func (r *run) call(ctx context.Context, c call) error {
	first := len(r.steps)
	err := c.do(r, ctx)
	r.mayHaveWritten = r.mayHaveWritten || !c.readOnly
	if !r.mayHaveWritten && err == nil {
		r.readSteps = len(r.steps)
	}
	for i := first; i < len(r.steps); i++ {
		r.steps[i].usesLibrary = c.library
	}
	if !c.library {
		r.keySteps = append(r.keySteps, r.steps[first:]...)
	}
	return err
}

// update starts the run over as the function of a transaction.
func (r *run) update(ctx context.Context, tx *clerk.Txn) error {
	r.record = record{kind: update, start: time.Now()}
	r.reader, r.tx, r.wrote, r.plain = tx, tx, map[string]bool{}, !r.w.options.Libraries && r.w.below(3) == 0
	r.startsIfAbsent = map[string]bool{}
	r.keySteps = nil
	r.readSteps = 0
	r.mayHaveWritten = false
	defer r.keepReads()
	r.expected = map[string][]string{}
	if r.blind && r.mix.quotas {
		return r.call(ctx, call{do: (*run).useQuota})
	}
	if r.blind {
		return r.call(ctx, call{do: (*run).change})
	}
	if r.w.options.Libraries {
		r.nodes = &r.client.tree.In(tx).Reader
	}
	if r.w.alone {
		return r.perform(ctx, 1+r.w.below(10))
	}
	if r.w.below(4) == 0 {
		if err := r.readSuccessively(ctx); err != nil {
			return err
		}
	}
	return r.perform(ctx, 1+r.w.below(pick(r.w, 3, 6)))
}

// view reads a snapshot of the given age. In a Load, it sometimes reads an earlier snapshot again instead.
func (r *run) view(ctx context.Context, age time.Duration) error {
	r.kind = view
	read := func(s *clerk.Snapshot) error {
		r.ts, r.reader, r.steps = s.Timestamp(), s, nil
		if r.w.options.Libraries {
			r.nodes = r.client.tree.At(s)
		}
		return r.perform(ctx, 2)
	}
	switch last := r.w.lastView.Load(); {
	case age == 0:
		r.start = time.Now()
	case r.w.load == nil: // its clocks may be wrong, and its history short
	case last != nil && time.Since(last.start) < rereadAgeMax && r.w.below(2) == 0:
		r.w.Count("snapshots read again")
		return r.client.ViewAt(ctx, last.ts, read)
	default:
		r.start = time.Now().Add(-age - agoSlack)
	}
	err := r.client.ViewAgo(ctx, age, read)
	if err == nil && age == 0 && (r.w.lastView.Load() == nil || r.w.below(20) == 0) {
		r.w.lastView.Store(&record{ts: r.ts, start: r.start})
	}
	return err
}

// transact runs one random transaction. Short timeouts cause unknown outcomes.
func (w *Workload) transact(ctx context.Context, c *client, caller int) {
	r := &run{w: w, mix: w.mix.Load(), client: c}
	if caller >= r.mix.fullCallers+r.mix.blindCallers {
		return
	}
	r.blind = caller >= r.mix.fullCallers
	ctx, stop := w.limitCall(ctx)
	defer stop()
	start := time.Now()
	var err error
	switch choice := w.below(10); {
	case choice == 0 && !r.blind:
		err = r.view(ctx, 0)
	case choice == 1 && !r.blind:
		err = r.view(ctx, w.between(1, pastMax))
	case choice < 4 && !r.blind:
		tx := c.Begin()
		defer tx.Abort()
		if r.update(ctx, tx) != nil {
			return // only Update validates the reads behind an error
		}
		r.ts, err = tx.Commit(ctx)
	default:
		err = c.Update(ctx, func(tx *clerk.Txn) error { return r.update(ctx, tx) })
		if err == nil {
			r.ts = r.tx.Timestamp()
		}
	}
	r.tx, r.reader = nil, nil // the history keeps the run
	if r.kind == view && r.ts < w.began {
		return // the table did not exist yet
	}
	if err != nil && !errors.Is(ctx.Err(), context.Canceled) {
		w.lastError.Store(&err)
	}
	if err == nil && r.kind == view {
		w.Count("views")
	} else if err == nil {
		w.Count("updates")
	}
	w.Tolerate("a transaction", err)
	w.noteRejection(r, start, err)
	w.finish(&r.record, err)
}

// update runs a transaction with given calls.
func (w *Workload) update(ctx context.Context, c *client, do func(*run) error) error {
	r := &run{w: w, mix: w.mix.Load(), client: c}
	err := c.Update(ctx, func(tx *clerk.Txn) error {
		r.record, r.tx = record{kind: update, start: time.Now()}, tx
		return do(r)
	})
	if err == nil {
		r.ts = r.tx.Timestamp()
	}
	w.finish(&r.record, err)
	return err
}

// now returns a new timestamp.
func (c *client) now(ctx context.Context) (txn.Timestamp, error) {
	return clerk.DoView(ctx, c.Clerk, func(s *clerk.Snapshot) (txn.Timestamp, error) { return s.Timestamp(), nil })
}

// assertAt makes Check fail unless a condition holds for the state at a timestamp.
func (w *Workload) assertAt(ts txn.Timestamp, claim string, arguments any, holds func(*state) bool) {
	r := &record{kind: view, ts: ts}
	r.add(claim, arguments, true, func(s *state) any { return holds(s) })
	w.mu.Lock()
	defer w.mu.Unlock()
	w.records = append(w.records, r)
}

// assertNow is assertAt for a new timestamp. It does nothing if ctx ends first.
func (w *Workload) assertNow(ctx context.Context, c *client, claim string, arguments any, holds func(*state) bool) {
	if now, err := c.now(ctx); err == nil {
		w.assertAt(now, claim, arguments, holds)
	}
}
