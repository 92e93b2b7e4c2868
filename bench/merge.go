package bench

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"

	"github.com/viewline/viewline/bench/internal/historyfile"
	"github.com/viewline/viewline/internal/base/ctxerr"
	"github.com/viewline/viewline/internal/verify/check"
)

// Merge checks the history files of all clients of one run together, and combines their figures. It needs no cluster,
// and memory only for the present keys. The clients' clocks need not agree, so real-time order is checked only among
// the transactions of each client.
//
// The errors are those of Run. If a history is missing, repeated, incomplete, damaged or from another run, Merge
// returns ErrVoid without a result.
func Merge(ctx context.Context, paths ...string) (*Result, error) {
	var histories []*clientHistory
	for _, path := range paths {
		file, err := os.Open(path)
		if err != nil {
			return nil, fmt.Errorf("%w: %w", ErrVoid, err)
		}
		defer func() { _ = file.Close() }()
		h := &clientHistory{path: path}
		if h.reader, err = historyfile.NewReader(file, &h.historyHeader); err != nil {
			return nil, fmt.Errorf("%w: %s: %w", ErrVoid, path, err)
		}
		histories = append(histories, h)
	}
	slices.SortStableFunc(histories, func(a, b *clientHistory) int { return cmp.Compare(a.Client, b.Client) })
	if err := checkComplete(histories); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrVoid, err)
	}
	counterexample := replayMerged(ctx, histories)
	if ctx.Err() != nil {
		return nil, ctxerr.Cause(ctx)
	}
	footers := make([]historyFooter, len(histories))
	for i, h := range histories {
		if err := h.reader.Finish(&footers[i]); err != nil {
			return nil, fmt.Errorf("%w: %s: %w", ErrVoid, h.path, err)
		}
	}
	result := combine(footers)
	return result, setMergedVerdict(result, counterexample, footers)
}

// clientHistory is a history file that is being read.
type clientHistory struct {
	historyHeader
	path   string
	reader *historyfile.Reader
	next   *check.Transaction // nil at the end
}

// checkComplete checks that the sorted histories are those of all clients of one run, once each.
func checkComplete(histories []*clientHistory) error {
	if len(histories) == 0 {
		return errors.New("there is no history")
	}
	first := histories[0]
	for i, h := range histories {
		switch {
		case h.Run != first.Run || h.Clients != first.Clients:
			return fmt.Errorf("%s and %s are from different runs", first.path, h.path)
		case h.Client < 1 || h.Client > h.Clients:
			return fmt.Errorf("%s: %w: it is from client %d of %d", h.path, historyfile.ErrDamaged, h.Client, h.Clients)
		case i > 0 && h.Client == histories[i-1].Client:
			return fmt.Errorf("%s and %s are both the history of client %d", histories[i-1].path, h.path, h.Client)
		}
	}
	for i := range first.Clients {
		if i == len(histories) || histories[i].Client != i+1 {
			return fmt.Errorf("the history of client %d of %d is missing", i+1, first.Clients)
		}
	}
	return nil
}

// replayMerged returns the first counterexample, or nil. It reads on after that, because a counterexample counts only
// if all files are intact.
func replayMerged(ctx context.Context, histories []*clientHistory) (counterexample error) {
	var replay check.Replay
	first := histories[0].reader
	for seed := first.Seed(); seed != nil && ctx.Err() == nil; seed = first.Seed() {
		replay.Seed(seed.Put, seed.Version, seed.Expires)
	}
	for _, h := range histories {
		h.next = h.reader.Transaction()
	}
	for h := earliest(histories); h != nil && ctx.Err() == nil; h = earliest(histories) {
		if counterexample == nil {
			h.next.Name = "in " + h.path
			counterexample = replay.Apply(*h.next)
		}
		h.next = h.reader.Transaction()
	}
	return counterexample
}

// earliest returns the history with the next transaction, or nil at the end.
func earliest(histories []*clientHistory) (found *clientHistory) {
	for _, h := range histories {
		if h.next != nil && (found == nil || historyfile.Compare(h.next, found.next) < 0) {
			found = h
		}
	}
	return found
}

func setMergedVerdict(result *Result, counterexample error, footers []historyFooter) error {
	var misorder, failure string
	var committed int64
	for _, f := range footers {
		misorder, failure, committed = cmp.Or(misorder, f.Misorder), cmp.Or(failure, f.Failure), committed+f.Committed
	}
	found := inspection{tally: footers[0].Found, violation: errorOf(footers[0].Violation)}
	audit := func() error { return found.compare(committed) }
	return setVerdict(result, cmp.Or(errorOf(misorder), counterexample), audit, errorOf(failure))
}
