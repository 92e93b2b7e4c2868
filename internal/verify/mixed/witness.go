package mixed

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/parts/callopt"
	"github.com/viewline/viewline/internal/verify/check"
	"github.com/viewline/viewline/internal/verify/stamplog"
	"github.com/viewline/viewline/txn"
)

// witness is what a function itself has seen and appended in one run. The hooks report only one value for each key, and
// only the stamps that the clerk has chosen, so they cannot show that those are wrong.
type witness struct {
	mu      sync.Mutex // guards the fields below while the function runs
	reads   []check.Read
	ranges  []txn.Range
	entries []string
}

func (w *witness) add(reads []check.Read, ranges ...txn.Range) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.reads = append(w.reads, reads...)
	w.ranges = append(w.ranges, ranges...)
}

// appendEntry appends to the log. Only one goroutine of a run may call it.
func (w *witness) appendEntry(log stamplog.Log, tx *clerk.Txn, value string) error {
	w.entries = append(w.entries, value)
	return log.Append(tx, len(w.entries)-1, value)
}

// updateWitnessed runs a function that writes, and keeps the witness of the run that commits.
func (c *client) updateWitnessed(ctx context.Context, function func(*clerk.Txn, *witness) error) error {
	var last *witness
	var undecided clerk.Committed
	tx, err := clerk.Do(callopt.WithUndecided(ctx, &undecided), c.clerk, func(tx *clerk.Txn) (*clerk.Txn, error) {
		last = &witness{}
		return tx, function(tx, last)
	})
	if unknown, ok := errors.AsType[*clerk.UnknownError](err); ok {
		c.written = undecided.Writes
		c.history.unresolved.Add(unknown.Attempt, last)
	} else if err == nil {
		c.history.addWitness(tx.Timestamp(), last)
	}
	return err
}

func (h *History) addWitness(ts txn.Timestamp, w *witness) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.witnesses[ts] = w
}

// resolveWitnesses keeps the witnesses of the unknown outcomes that have committed.
func (h *History) resolveWitnesses(ctx context.Context, c *clerk.Clerk) error {
	return h.unresolved.Resolve(ctx, c, func(w *witness, outcome clerk.Outcome) {
		if outcome.Committed {
			h.addWitness(outcome.Attempt.TS, w)
		}
	})
}

// withWitnesses returns the history with the reads of each witness added to its transaction. The caller holds mu.
func (h *History) withWitnesses() ([]check.Transaction, error) {
	history, found := slices.Clone(h.recorder.History()), 0
	for i := range history {
		t := &history[i]
		if w := h.witnesses[t.TS]; w != nil && !t.Snapshot {
			t.Reads = slices.Concat(t.Reads, w.reads)
			t.Ranges = slices.Concat(t.Ranges, w.ranges)
			found++
		}
	}
	if found < len(h.witnesses) {
		return nil, fmt.Errorf("the hooks have not reported %d commits", len(h.witnesses)-found)
	}
	return history, nil
}
