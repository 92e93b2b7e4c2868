package clerk

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"time"

	"github.com/viewline/viewline/clerk/internal/link"
	"github.com/viewline/viewline/txn"
	"github.com/viewline/viewline/txn/commit"
)

// Timing says where the time of a call of Update or View went. The durations do not overlap, and cover the whole call.
// Function, Reads, Timestamp and Commit belong to the last run of the function.
type Timing struct {
	// Function is the time in the caller's code.
	Function time.Duration
	// Reads is the time in reads and scans, including waits for the decisions of earlier writers.
	Reads time.Duration
	// Queues is the time that the reads, commits and retries of all runs waited for their turn on hot keys, or for
	// admission during an overload.
	Queues time.Duration
	// Timestamp is the wait for the coordinator. It is zero if the timestamp arrived during the reads, or a shard
	// fetched it.
	Timestamp time.Duration
	// Commit is the time for validation and replication, including waits for the decisions of earlier writers.
	Commit time.Duration
	// Backoff is the pause before the retries that did not wait in a queue.
	Backoff time.Duration
	// FailedRuns is the time of the runs that ended with a conflict, except for their time in queues.
	FailedRuns time.Duration
}

// reportTiming calls Hooks.Timed at the end of a call.
func (c *Clerk) reportTiming(w *link.Stopwatch) {
	if c.options.Hooks.Timed == nil {
		return
	}
	spent, failed := w.Totals()
	last := func(s link.Stage) time.Duration { return spent[s] - failed[s] }
	c.options.Hooks.Timed(Timing{
		Function: last(link.StageFunction), Reads: last(link.StageReads), Timestamp: last(link.StageTimestamp),
		Commit: last(link.StageCommit), Queues: spent[link.StageQueued], Backoff: spent[link.StageBackoff],
		FailedRuns: failed[link.StageFunction] + failed[link.StageReads] + failed[link.StageTimestamp] +
			failed[link.StageCommit],
	})
}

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
func (c *Clerk) logIfSlow(ctx context.Context, t *updateTrace, watch *link.Stopwatch, err error) {
	if t == nil {
		return
	}
	now := c.env.Now()
	took := now.Sub(watch.Began)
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

func (t *updateTrace) describe(watch *link.Stopwatch, took time.Duration, err error) []slog.Attr {
	spent, _ := watch.Totals()
	const precision = 100 * time.Microsecond
	stage := func(name string, s link.Stage) slog.Attr { return slog.Duration(name, spent[s].Round(precision)) }
	attributes := []slog.Attr{
		slog.Duration("took", took.Round(precision)), stage("function", link.StageFunction),
		stage("reads", link.StageReads), stage("turn", link.StageQueued), stage("pauses", link.StageBackoff),
		stage("timestamp", link.StageTimestamp), stage("commit", link.StageCommit),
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
