// Package sequential draws transactions from the whole API for the only caller of a store, and compares their results
// with a sequential model. Without competitors, faults or expiries, every function must run exactly once, and no abort
// or timeout is acceptable. Workloads that tolerate those cannot detect a call that conflicts with itself.
package sequential

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/table"
	"github.com/viewline/viewline/tree"
	"github.com/viewline/viewline/txn"
)

// ErrConflict means that a function ran twice, or that a transaction from Begin had a conflict.
var ErrConflict = errors.New("sequential: the only caller had a conflict")

var errDeclined = errors.New("declined")

// Splits returns split points that spread the plain keys over three shards.
func Splits() []string { return []string{"{b}1", "{c}1"} }

// caller is the only client of a store.
type caller struct {
	clerk  *clerk.Clerk
	table  *table.Table[row]
	tree   *tree.Tree
	random *rand.Rand
	stored state
}

// Check makes some calls on an empty store, and returns the first difference from the model. The counts are by outcome.
func Check(ctx context.Context, c *clerk.Clerk, seed uint64, calls int) (counts map[string]int, err error) {
	only := &caller{clerk: c, random: rand.New(rand.NewPCG(seed, 0)), stored: newState()}
	if err := only.openLibraries(ctx); err != nil {
		return nil, err
	}
	counts = map[string]int{}
	var previous []string // a conflict may be with the previous call
	for n := range calls {
		r := &run{caller: only, model: newTransaction(only.stored)}
		outcome, err := r.call(ctx)
		if err == nil && (n == calls-1 || only.random.IntN(8) == 0) { // seldom, because a view waits for decisions
			err = c.View(ctx, func(s *clerk.Snapshot) error { return only.checkSnapshot(ctx, s) })
		}
		if err != nil {
			return nil, fmt.Errorf("seed %d, call %d %q, after %q: %w", seed, n, r.log, previous, err)
		}
		previous = append(r.log, outcome)
		kind, _, _ := strings.Cut(outcome, " ")
		counts[kind]++
	}
	return counts, nil
}

// run applies the steps of one function to a transaction and to its model.
type run struct {
	*caller
	tx    *clerk.Txn
	model *transaction
	log   []string
	wrong error // the first difference
}

// call runs one transaction, and returns its outcome.
func (r *run) call(ctx context.Context) (string, error) {
	transact := r.update
	if r.random.IntN(4) == 0 {
		transact = r.beginAndCommit
	}
	got, want := transact(ctx)
	if aborted, ok := errors.AsType[*clerk.AbortedError](got); ok && (aborted.Cause == nil || r.wrong != nil) {
		r.wrong = cmp.Or(r.wrong, ErrConflict)
		return "", fmt.Errorf("%w: %w", r.wrong, got)
	}
	r.compare(describe(got), describe(want))
	if want == nil {
		r.stored = r.model.state
	}
	return describe(got), r.wrong
}

// update returns the error of Update and that of the model.
func (r *run) update(ctx context.Context) (got, want error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	panicked := false
	defer func() {
		if panicked {
			got, _ = recover().(error)
		}
	}()
	got = r.clerk.Update(ctx, func(tx *clerk.Txn) error {
		if r.tx != nil {
			r.wrong = ErrConflict
			cancel()
			return &clerk.AbortedError{Cause: ctx.Err()} // Update adds the conflict
		}
		err := r.function(ctx, tx)
		want = r.model.outcome(err)
		panicked = errors.Is(err, errDeclined) && r.random.IntN(2) == 0
		if panicked {
			panic(err)
		}
		return err
	})
	return got, want
}

func (r *run) beginAndCommit(ctx context.Context) (got, want error) {
	r.logf("Begin")
	tx := r.clerk.Begin()
	if err := r.function(ctx, tx); err != nil { // its step has compared it with the model
		tx.Abort()
		return err, err
	}
	_, got = tx.Commit(ctx)
	return got, r.model.outcome(nil)
}

// function draws steps until one fails.
func (r *run) function(ctx context.Context, tx *clerk.Txn) error {
	r.tx = tx
	steps := []func(context.Context) (got, want error){
		r.get, r.get, r.scan, r.scan, r.deleteRange, r.expect, r.expect, r.addWithin, r.readSnapshot,
		r.write, r.write, r.write, r.write, r.write, r.write, r.write, r.useTable, r.useTree,
	}
	for range 1 + r.random.IntN(7) {
		got, want := pick(r, steps...)(ctx)
		r.compare(describe(got), describe(want))
		if got != nil {
			return got
		}
	}
	if r.random.IntN(10) == 0 {
		r.logf("decline")
		return errDeclined
	}
	return nil
}

func pick[T any](r *run, choices ...T) T { return choices[r.random.IntN(len(choices))] }

func (r *run) logf(format string, arguments ...any) {
	r.log = append(r.log, fmt.Sprintf(format, arguments...))
}

func (r *run) compare(got, want any) {
	if r.wrong == nil && fmt.Sprint(got) != fmt.Sprint(want) {
		r.wrong = fmt.Errorf("after step %d: got %v, want %v", len(r.log), got, want)
	}
}

// describe returns the part of an error that the model predicts. Its first word is the kind.
func describe(err error) string {
	if failed, ok := errors.AsType[*clerk.ConditionError](err); ok {
		return fmt.Sprintf("condition %s %t %q", failed.OID, failed.Found.Present, failed.Found.Bytes)
	}
	if failed, ok := errors.AsType[*clerk.BoundsError](err); ok {
		return fmt.Sprintf("bounds %s %d", failed.OID, failed.Sum)
	}
	if failed, ok := errors.AsType[*clerk.UnfitError](err); ok {
		return fmt.Sprintf("unfit %s %q", failed.OID, failed.Found)
	}
	for _, kind := range []error{
		clerk.ErrCondition, clerk.ErrBounds, txn.ErrLimit, table.ErrDuplicate, tree.ErrExists, tree.ErrNotFound,
	} {
		if errors.Is(err, kind) {
			return "refused " + kind.Error()
		}
	}
	if err == nil {
		return "ok"
	}
	return err.Error()
}
