package clerk

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"time"

	"github.com/viewline/viewline/txn"
	"github.com/viewline/viewline/txn/commit"
)

// slowLogsPerMinute limits how many slow calls of Update a clerk logs.
const slowLogsPerMinute = 10

// updateTrace records the runs of a call of Update. It is nil if slow calls are not logged.
type updateTrace struct {
	runs      int
	attempts  uint32                    // of all runs
	conflicts [txn.ReasonMax + 1]uint32 // runs that ended with a conflict, by its reason
	newest    txn.Attempt
	rejection txn.Verdict // the last rejection of any attempt
}

func (c *Clerk) newTrace(ctx context.Context) *updateTrace {
	if c.options.SlowUpdate < 0 || !c.options.Logger.Enabled(ctx, slog.LevelInfo) {
		return nil
	}
	return &updateTrace{}
}

// recordCommit records the outcome of a commit and its last rejection, which may be nil.
func (t *updateTrace) recordCommit(outcome commit.Outcome, rejection *txn.Verdict) {
	if t == nil {
		return
	}
	t.newest = outcome.Attempt
	t.attempts += outcome.Attempt.Number
	if outcome.Kind == commit.Aborted && outcome.Verdict.Reason != txn.ReasonNone {
		rejection = &outcome.Verdict // the deciding rejection
	}
	if rejection != nil {
		t.rejection = *rejection
	}
}

// recordRun records the end of a run of the function.
func (t *updateTrace) recordRun(conflict *AbortedError) {
	if t == nil {
		return
	}
	t.runs++
	if conflict != nil {
		t.conflicts[min(conflict.Verdict.Reason, txn.ReasonMax)]++
	}
}

// logIfSlow logs a call of Update that took longer than Options.SlowUpdate.
func (c *Clerk) logIfSlow(ctx context.Context, t *updateTrace, watch *stopwatch, err error) {
	if t == nil {
		return
	}
	now := c.env.Now()
	took := now.Sub(watch.began)
	if took <= c.options.SlowUpdate {
		return
	}
	if suppressed, ok := c.slow.Allow(now, slowLogsPerMinute); ok {
		attributes := t.describe(watch, took, err)
		if suppressed > 0 {
			attributes = append(attributes, slog.Int("held_back", suppressed))
		}
		c.options.Logger.LogAttrs(ctx, slog.LevelInfo, "slow transaction", attributes...)
	}
}

func (t *updateTrace) describe(watch *stopwatch, took time.Duration, err error) []slog.Attr {
	spent, _ := watch.totals()
	duration := func(name string, d time.Duration) slog.Attr {
		return slog.Duration(name, d.Round(100*time.Microsecond))
	}
	attributes := []slog.Attr{
		duration("took", took), duration("function", spent[stageFunction]), duration("reads", spent[stageReads]),
		duration("turn", spent[stageQueued]), duration("pauses", spent[stageBackoff]),
		duration("timestamp", spent[stageTimestamp]), duration("commit", spent[stageCommit]),
		slog.String("result", resultOf(err)), slog.Int("runs", t.runs), slog.Uint64("attempts", uint64(t.attempts)),
	}
	if t.newest != (txn.Attempt{}) {
		attributes = append(attributes, slog.String("id", t.newest.String()))
	}
	var conflicts []string
	for reason, count := range t.conflicts {
		if count > 0 {
			conflicts = append(conflicts, fmt.Sprintf("%v: %d", txn.Reason(reason), count))
		}
	}
	if len(conflicts) > 0 {
		attributes = append(attributes, slog.String("conflicts", strings.Join(conflicts, ", ")))
	}
	if t.rejection.Status != txn.StatusUnknown {
		attributes = append(attributes, slog.String("last_refusal", verdictText(t.rejection)))
	}
	return attributes
}

// resultOf returns one word, because the error may be long and the caller has it.
func resultOf(err error) string {
	switch {
	case err == nil:
		return "committed"
	case errors.Is(err, ErrOutcomeUnknown):
		return "unknown"
	case errors.Is(err, ErrAborted):
		return "aborted"
	default:
		return "failed"
	}
}
