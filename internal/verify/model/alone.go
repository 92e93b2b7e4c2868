package model

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/txn"
)

// hashTag is the prefix of the additional keys of RunAlone.
const hashTag = "{a}"

var (
	errConflict = errors.New("the only caller had a conflict")
	errDeclined = errors.New("declined")
	errPanic    = errors.New("panicked")
)

// RunAlone runs transactions as the only caller of an empty store without faults, and returns the Counts. Each function
// must run once and end with the error that the model predicts, which detects a call that conflicts with itself.
func RunAlone(ctx context.Context, options Options, transactions int) (map[string]int, error) {
	options.Libraries = true
	w := New(options)
	w.alone = true
	w.keys = append(w.keys, plainKeys(hashTag)...)
	c, err := w.connect(ctx, nil)
	if err != nil {
		return nil, err
	}
	stored := newState()
	for n := range transactions {
		keys := []string{pick(w, w.keys...), pick(w, w.keys...), pick(w, w.keys...)}[w.below(3):]
		r := &run{w: w, mix: &mix{calls: callsAlone(), keys: keys}, client: c}
		err := r.transactAlone(ctx)
		s := stored.fork()
		if wrong := r.judge(s, err); wrong != nil {
			return nil, fmt.Errorf("%w\n%vafter these transactions:\n%s", wrong, &r.record, recent(w.records))
		}
		if err == nil {
			stored = s
		}
		w.Count(fmt.Sprint("outcome: ", cmp.Or(matching(err, clerk.ErrCondition, clerk.ErrUnfit, clerk.ErrBounds), r.reason)))
		w.finish(&r.record, err)
		if n == transactions-1 || w.below(8) == 0 { // seldom, because a view waits for decisions
			if err := w.readFinalState(ctx, c.Clerk); err != nil {
				return nil, err
			}
		}
	}
	err = w.Check()
	return w.Counts(), err
}

// giveUp ends the function with an error of its own.
func (r *run) giveUp(context.Context) error {
	r.reason = pick(r.w, errDeclined, errPanic, clerk.ErrBounds, txn.ErrLimit)
	if errors.Is(r.reason, txn.ErrLimit) {
		return r.tx.Put("", nil)
	}
	return r.reason
}

func (r *run) transactAlone(ctx context.Context) (err error) {
	if r.began = r.w.below(4) == 0; r.began {
		tx := r.client.Begin()
		defer tx.Abort()
		if r.failure = r.update(ctx, tx); r.failure != nil {
			return r.failure
		}
		r.ts, err = tx.Commit(ctx)
		return err
	}
	defer func() {
		if errors.Is(r.failure, errPanic) {
			err, _ = recover().(error)
		}
	}()
	err = r.client.Update(ctx, func(tx *clerk.Txn) error {
		if r.tx != nil {
			r.failure = errors.Join(errConflict, errPanic) // Update might retry after an error
		} else {
			r.failure = r.update(ctx, tx)
		}
		if errors.Is(r.failure, errPanic) {
			panic(r.failure)
		}
		return r.failure
	})
	if err == nil {
		r.ts = r.tx.Timestamp()
	}
	return err
}

// judge replays the run, and compares its results and the error of its transaction with the model.
func (r *run) judge(s *state, err error) error {
	if errors.Is(err, errConflict) {
		return errConflict
	}
	for i, step := range r.steps {
		if want := step.replay(s); want != step.got && step.kind != "expect" && step.kind != "bounded add" {
			return fmt.Errorf("call %d (%s) differs from the model, which says: %s", i+1, step.kind, want)
		}
	}
	if s.immediate != nil && !isSameError(r.failure, s.immediate) {
		return fmt.Errorf("the function failed with %q, but the model says: %w", fmt.Sprint(r.failure), s.immediate)
	}
	if want := r.predict(s); !isSameError(err, want) {
		return fmt.Errorf("the transaction ended with %q, but the model says %q", fmt.Sprint(err), fmt.Sprint(want))
	}
	return nil
}

// predict returns the error of a replayed run. A failed condition takes precedence over bounds and unfit values, if
// the conditions are checked at all. Among keys, the first one does.
func (r *run) predict(s *state) error {
	if (&rejection{err: clerk.ErrCondition, expected: r.expected}).contradictsItself() {
		return clerk.ErrCondition
	}
	if r.failure == nil || !r.began && matching(r.failure, clerk.ErrBounds, clerk.ErrUnfit) != nil {
		for _, key := range slices.Sorted(maps.Keys(r.expected)) {
			if c, present := s.beforeWrites(key); describeValue(present, c.value) != r.expected[key][0] {
				return &clerk.ConditionError{OID: key, Found: clerk.Value{Present: present, Bytes: []byte(c.value)}}
			}
		}
	}
	for _, key := range slices.Sorted(maps.Keys(s.invalid)) {
		if r.reason == nil && (r.failure == nil || isSameError(r.failure, s.invalid[key])) {
			return s.invalid[key]
		}
	}
	return cmp.Or(r.reason, s.immediate)
}

// isSameError ignores the operation of an UnfitError, which the clerk may have merged with others.
func isSameError(got, want error) bool {
	if unfit, ok := errors.AsType[*clerk.UnfitError](got); ok {
		got = &clerk.UnfitError{OID: unfit.OID, Found: unfit.Found}
	}
	return fmt.Sprint(got) == fmt.Sprint(want) || errors.Is(got, want) && !errors.Is(got, clerk.ErrAborted)
}
