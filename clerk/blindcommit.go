package clerk

import (
	"cmp"
	"context"

	"github.com/viewline/viewline/clerk/internal/control"
	"github.com/viewline/viewline/clerk/internal/workset"
	"github.com/viewline/viewline/internal/base/ctxerr"
	"github.com/viewline/viewline/internal/parts/callopt"
	"github.com/viewline/viewline/txn"
	"github.com/viewline/viewline/txn/commit"
)

// A blind commit has read nothing, so none of its reads can be stale, and running its function again would gain
// nothing. If it has to yield to another transaction, it waits for its turn and is sent again. A transaction from Begin
// gets the control of a call of Update for that.

// runCommitPastReaders is runCommit, but repeats a blind commit that has yielded.
func (t *Txn) runCommitPastReaders(ctx context.Context, all workset.Content) (*commitCall, commit.Outcome, error) {
	isBaseline := t.run.IsBaseline
	isBlind := len(all.Reads)+len(all.Scans) == 0
	run := t.runCommit
	if all.IsStamped {
		run = (&stampedCommit{txn: t}).run
	}
	for {
		call, outcome, err := run(ctx, all)
		if err != nil || !isBlind || isBaseline || !hasYielded(outcome) { // rule: BlindCommitIsRepeated
			return call, outcome, err
		}
		if t.call == nil {
			t.call = t.clerk.newUpdateCall(ctx)
			t.control = t.call.control.BeginRun(&t.run)
		}
		err = t.call.awaitRetry(ctx, &t.run, control.RetryCommit)
		if cause := cmp.Or(ctxerr.Cause(ctx), err); cause != nil {
			t.recordAbort(outcome.Verdict, nil)
			return nil, outcome, &AbortedError{Attempt: outcome.Attempt, Verdict: outcome.Verdict, Cause: cause}
		}
		if err := t.control.BeforeCommit(ctx, &t.run, all); err != nil {
			return nil, outcome, err
		}
	}
}

// hasYielded reports whether a commit has aborted only because of a reservation, or of reads that have overtaken it.
func hasYielded(outcome commit.Outcome) bool {
	isConflict := outcome.Kind == commit.Aborted && outcome.Rerun
	return isConflict && (callopt.IsReserved(outcome.Verdict) || outcome.Verdict.Reason == txn.ReadByLater)
}
