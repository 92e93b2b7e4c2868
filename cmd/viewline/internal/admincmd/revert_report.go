package admincmd

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cmd/viewline/internal/cli"
	"github.com/viewline/viewline/cmd/viewline/internal/gateway"
	"github.com/viewline/viewline/cmd/viewline/internal/revert"
)

const (
	// revertExamples is the number of keys that a revert lists.
	revertExamples = 10

	notAtomic = "the change does not fit one transaction, so it is not atomic: clients can see it partly done"
	revertGap = "the history no longer shows all deletions since the revert began"
)

// writeResult prints the plan or the outcome of a revert. cli.Run reports a failed write.
func (j *revertJob) writeResult(ctx context.Context, r *revert.Revert) error {
	report := r.Report()
	planned, changed, err := r.Examples(revertExamples)
	if err != nil {
		return err
	}
	j.writeWarnings(report, changed)
	j.warnOfDrift(r)
	j.warnOfKept(r)
	if j.Output == "json" {
		return j.WriteJSON(struct {
			revert.Report
			revert.Expiries
			Kept         int64  `json:"kept,omitempty"`
			Drift        int64  `json:"drift"`
			DriftUnknown bool   `json:"drift_unknown,omitempty"`
			Directory    string `json:"directory,omitempty"`
			DryRun       bool   `json:"dry_run"`
			Finished     bool   `json:"already_finished,omitempty"`
		}{report, r.Expiries(), r.Kept().Keys, r.Drift().Keys, j.surveyErr != nil, j.directory, !j.apply, j.wasFinished})
	}
	state := fmt.Sprintf("the state as of %s, timestamp %d (%s)",
		cli.FormatTimestamp(report.Timestamp), report.Timestamp, j.clock.Ago(report.Timestamp))
	switch {
	case r.Drift().Keys > 0 && (report.Keys() == 0 || (j.exact && report.Done() == report.Keys())):
		fmt.Fprintf(j.Out, "this plan has no key left to write, but others have changed %s\n", state)
		j.writeNextStep(r)
		return nil
	case report.Keys() == 0 && r.Mode().OnlyMissing:
		fmt.Fprintf(j.Out, "no key is missing from %s\n", state)
	case report.Keys() == 0 && j.undo != "" && !j.replan:
		fmt.Fprintln(j.Out, "no key is left to undo")
	case report.Keys() == 0:
		fmt.Fprintf(j.Out, "no key differs from %s\n", state)
	case report.Done() == report.Keys():
		return j.writeOutcome(ctx, r, state)
	default:
		j.writePreview(r, state, planned)
		return nil
	}
	j.writeExpiries(r)
	return nil
}

// writeExpiries explains the keys that do not return because their old expiry has passed.
func (j *revertJob) writeExpiries(r *revert.Revert) {
	counts := r.Expiries()
	fate := "deleted"
	if r.Mode().KeepRenewed {
		fate = "kept"
	}
	if counts.Renewed > 0 {
		fmt.Fprintf(j.Out, "%d renewed keys are %s: their old expiry has passed, but they were written again\n",
			counts.Renewed, fate)
	}
	if counts.Expired > 0 {
		fmt.Fprintf(j.Out, "%d absent keys do not return, because their old expiry has passed\n", counts.Expired)
	}
	if counts.Lapsed > 0 {
		fmt.Fprintf(j.Out, "the old expiry of %d keys has passed since the plan; those that existed are %s\n",
			counts.Lapsed, fate)
	}
}

func (j *revertJob) writeOutcome(ctx context.Context, r *revert.Revert, state string) error {
	counts, err := r.Outcome(ctx)
	if err != nil {
		return cli.Interrupted(ctx, err, "the revert is finished")
	}
	report := r.Report()
	how := "several transactions"
	if report.Atomic {
		how = "one transaction"
	}
	if j.wasFinished {
		fmt.Fprint(j.Out, "this revert was already finished, so nothing was written now\nan earlier command ")
	}
	fmt.Fprintf(j.Out, "reverted %d of %d keys (created %d, replaced %d, deleted %d) to %s, in %s\n", report.Reverted,
		report.Keys(), counts[revert.Create], counts[revert.Replace], counts[revert.Delete], state, how)
	j.writeExpiries(r)
	if origin := r.InheritedOrigin(); origin != 0 {
		fmt.Fprintf(j.Out, "this plan has continued an unfinished one, so an exact undo returns to the state as of %s\n",
			cli.FormatTimestamp(origin))
	}
	commands := j.commands(r)
	if commands.canBeExact && !commands.canUndoExactly {
		fmt.Fprintln(j.Out, "an undo cannot be exact, because the keys were changing or were partly reverted")
	}
	fmt.Fprintf(j.Out, "to undo this, run: %s\n", j.WithProgramName(commands.undo()))
	return nil
}

// warnOfIdempotencyRecords warns if the environment moves the gateway's records to keys that would be reverted.
func (j *revertJob) warnOfIdempotencyRecords() {
	variable := cli.EnvName("idempotency-prefix")
	prefix := os.Getenv(variable)
	isSkipped := slices.ContainsFunc(j.keys.Skip, func(r clerk.Range) bool { return r.Contains(prefix) })
	overlaps := j.keys.Within.Contains(prefix) || clerk.Prefix(prefix).Contains(j.keys.Within.From)
	if prefix != "" && overlaps && !isSkipped {
		fmt.Fprintf(j.Err, "warning: %s is %q; pass it to --skip, or retried HTTP requests may run twice\n",
			variable, prefix)
	}
}

// writePlanWarnings points out a time or a prefix that is probably wrong, before any key is written.
func (j *revertJob) writePlanWarnings(r *revert.Revert) {
	report := r.Report()
	at := cli.FormatTimestamp(report.Timestamp)
	if report.WasEmpty && r.Mode().OnlyMissing {
		fmt.Fprintf(j.Err, "warning: none of these keys existed at %s; check the prefix and the time\n", at)
	} else if report.WasEmpty && report.Keys() == 0 {
		fmt.Fprintf(j.Err, "warning: no key matches, now or at %s; check the prefix and the time\n", at)
	} else if report.WasEmpty && report.Done() < report.Keys() {
		fmt.Fprintf(j.Err, "warning: none of these keys existed at %s, so the revert deletes all %d; check the time\n",
			at, report.Delete)
	}
	for _, skipped := range r.UnusedSkips() {
		if skipped.From != gateway.DefaultIdempotencyPrefix {
			fmt.Fprintf(j.Err, "warning: --skip %s matches none of the keys\n", j.KeyFormat.Quote(skipped.From))
		}
	}
}

func (j *revertJob) writeWarnings(report revert.Report, changed []string) {
	if report.Keys() == 0 {
		j.HintIfEscaped(j.prefix)
	}
	if report.Changed > 0 {
		fmt.Fprintf(j.Err, "warning: %d keys were not reverted, because other writers have changed them; see %s\n",
			report.Changed, filepath.Join(j.directory, revert.ChangedFile))
	}
	j.listKeys(changed)
	if report.Gap && report.Done() < report.Keys() {
		fmt.Fprintf(j.Err, "warning: %s, so a key that was absent then returns even if it was deleted again\n",
			revertGap)
	} else if report.Unverified > 0 {
		fmt.Fprintf(j.Err, "warning: %s; %d absent keys have returned, even if they had been deleted again\n",
			revertGap, report.Unverified)
	}
}

func (j *revertJob) listKeys(keys []string) {
	for _, key := range keys {
		fmt.Fprintf(j.Err, "  %s\n", j.KeyFormat.Display(key))
	}
}

// listDrift prints the keys that other writers have changed.
func (j *revertJob) listDrift(drift revert.Drift) {
	where := ""
	if j.directory != "" {
		where = "; see " + filepath.Join(j.directory, revert.DriftFile)
	}
	fmt.Fprintf(j.Err, "warning: other writers have changed %d selected keys since the revert began%s\n",
		drift.Keys, where)
	j.listKeys(drift.First)
}

// warnOfDrift says how the result of a revert may differ from the old state.
func (j *revertJob) warnOfDrift(r *revert.Revert) {
	drift := r.Drift()
	if drift.Keys > 0 {
		j.listDrift(drift)
	}
	if j.surveyErr != nil {
		fmt.Fprintf(j.Err, "warning: cannot tell whether other keys have changed: %v\n", j.surveyErr)
	} else if drift.MissesDeletions {
		fmt.Fprintln(j.Err, "note: release 1.3.0 has saved only the plan, so deletions of other keys are not reported")
	}
	if drift.Keys+r.Report().Changed > 0 && !j.exact && !r.Mode().OnlyMissing {
		fmt.Fprintln(j.Err, "warning: with --exact=false, changed keys stay as they are, so transactions may be split")
	}
}

func (j *revertJob) writePreview(r *revert.Revert, state string, planned []revert.Example) {
	report := r.Report()
	if r.Mode().OnlyMissing {
		fmt.Fprintf(j.Out, "would create the keys that are missing from %s\n", state)
	} else {
		fmt.Fprintf(j.Out, "would return to %s\n", state)
	}
	fmt.Fprintf(j.Out, "%d keys differ: create %d, replace %d, delete %d\n",
		report.Keys(), report.Create, report.Replace, report.Delete)
	for _, example := range planned {
		action := example.Action
		if example.IsRenewed {
			action = "expire"
		}
		fmt.Fprintf(j.Out, "  %-7s  %s\n", action, j.KeyFormat.Display(example.Key))
	}
	if more := report.Keys() - int64(len(planned)); more > 0 {
		fmt.Fprintf(j.Out, "  and %d more\n", more)
	}
	j.writeExpiries(r)
	j.offerToKeepRenewed(r)
	switch {
	case !report.Atomic:
		fmt.Fprintln(j.Out, notAtomic)
	case r.FitsScan() || r.Mode().OnlyMissing:
		fmt.Fprintln(j.Out, "the change fits one transaction")
	default:
		fmt.Fprintln(j.Out, "the change fits one transaction, but that cannot check all selected keys: "+
			"a write during it is found only afterwards")
	}
	if report.Done() > 0 {
		fmt.Fprintf(j.Out, "the first %d keys are done\n", report.Done())
	}
	j.writeNextStep(r)
}
