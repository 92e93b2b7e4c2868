package admincmd

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cmd/viewline/internal/cli"
	"github.com/viewline/viewline/cmd/viewline/internal/revert"
	"github.com/viewline/viewline/internal/base/text/keytext"
)

// revertCommands formats the command lines that continue a saved revert.
type revertCommands struct {
	command, directory string
	// canBeExact and canUndoExactly are the results of Revert.AllowsExact.
	canBeExact, canUndoExactly bool
	// isInexact is set if this command runs with --exact=false, which the commands that continue it must repeat.
	isInexact bool
	// linkFlags repeats the flags that a slow link needs.
	linkFlags string
}

func (j *revertJob) commands(r *revert.Revert) revertCommands {
	c := revertCommands{command: j.CommandOnCluster("revert"), directory: j.directory}
	c.canBeExact, c.canUndoExactly = r.AllowsExact()
	c.isInexact = !r.IsExact() && !r.Mode().OnlyMissing
	if j.isSet("batch-kib") {
		c.linkFlags = fmt.Sprintf(" --batch-kib %d", j.batchKiB)
	}
	return c
}

func applyFlags(isInexact bool) string {
	if isInexact {
		return "--apply --exact=false"
	}
	return "--apply"
}

func (c revertCommands) line(flag, others string) string {
	return fmt.Sprintf("%s %s %s %s%s", c.command, flag, keytext.ShellQuote(c.directory), others, c.linkFlags)
}

func (c revertCommands) resume() string { return c.line("--resume", applyFlags(c.isInexact)) }

func (c revertCommands) undo() string { return c.line("--undo", applyFlags(!c.canUndoExactly)) }

// replan returns the command that saves a new plan for --resume or --undo, in a directory that does not exist yet.
func (c revertCommands) replan(flag string) string {
	base := filepath.Clean(c.directory)
	if name := filepath.Base(base); name == "." || name == ".." {
		base = "revert"
	}
	base = regexp.MustCompile(`(.)(-back)?-\d\d?$`).ReplaceAllString(base, "$1")
	if flag == "--undo" {
		base += "-back"
	}
	for n := 2; ; n++ {
		name := fmt.Sprintf("%s-%d", base, n)
		if _, err := os.Lstat(name); err != nil {
			return c.line(flag, "--replan --save "+keytext.ShellQuote(name))
		}
	}
}

// unfinishedHint says how to go on after Apply has failed.
func (c revertCommands) unfinishedHint(report revert.Report, err error) string {
	finish := "run"
	switch {
	case errors.Is(err, clerk.ErrDenied):
		finish = "get the grant or use another identity, and run"
	case errors.Is(err, revert.ErrTooSlow):
		finish = "stop the writers of the prefix, and run"
	}
	hint := fmt.Sprintf("at least %d of %d keys were reverted; to finish, %s: %s\n  to undo them, run: %s",
		report.Reverted, report.Keys(), finish, c.resume(), c.undo())
	if errors.Is(err, context.DeadlineExceeded) {
		hint += "\n  on a slow link, add a longer --timeout such as 10m, or --batch-kib 256 for smaller transactions"
	}
	return hint
}

// driftHint says how to go on after a revert has found drift.
func (c revertCommands) driftHint(r *revert.Revert) string {
	const stop = "stop the writers of the prefix; a new plan also reverts what they have written"
	report := r.Report()
	var state string
	switch {
	case !c.canBeExact && !r.MayHaveWritten():
		return "nothing was written; stop the writers of the prefix, and begin a new revert"
	case !c.canBeExact:
		return "the prefix is partly reverted; stop its writers, and begin a new revert\n" +
			"  to undo the written keys, run: " + c.undo()
	case !r.MayHaveWritten() && !r.IsPartlyDone():
		return fmt.Sprintf("nothing was written; %s\n  to plan again, run: %s", stop, c.replan("--resume"))
	case r.IsPartlyDone():
		state = fmt.Sprintf("the prefix is partly reverted: this plan has written at least %d of %d keys",
			report.Reverted, report.Keys())
	case report.Done() == report.Keys():
		return fmt.Sprintf("this revert was already finished, so nothing was written now\n"+
			"  to revert the later changes too, stop their writers, and run: %s", c.replan("--resume"))
	default:
		state = "nothing was written now, but an interrupted command may have written all keys"
	}
	hint := fmt.Sprintf("%s\n  %s\n  to plan the rest, run: %s", state, stop, c.replan("--resume"))
	if c.canUndoExactly {
		return hint + "\n  to plan the way back, run: " + c.replan("--undo")
	}
	return hint + "\n  to undo the written keys, run: " + c.undo()
}

// explainUnfinished adds the next steps to an error of Apply.
func (j *revertJob) explainUnfinished(ctx context.Context, r *revert.Revert, err error) error {
	commands := j.commands(r)
	hint := commands.unfinishedHint(r.Report(), err)
	if errors.Is(err, revert.ErrDrift) && r.Mode().OnlyMissing {
		j.listKept(r.Kept())
		hint = j.linkedHint(r)
	} else if errors.Is(err, revert.ErrDrift) {
		j.listDrift(r.Drift())
		hint = commands.driftHint(r)
		if !r.IsExact() {
			hint = "they belong to a table or a tree, whose keys must agree with each other\n  " + hint
		}
	}
	return cli.Interrupted(ctx, cli.WithHint(err, hint), hint)
}

func (j *revertJob) offerToKeepRenewed(r *revert.Revert) {
	switch commands := j.commands(r); {
	case r.Expiries().Renewed == 0 || r.Mode().KeepRenewed:
	case j.directory != "" && commands.canBeExact:
		fmt.Fprintf(j.Out, "to keep them, run: %s --keep-renewed\n", j.WithProgramName(commands.replan("--resume")))
	default:
		fmt.Fprintln(j.Out, "to keep them, plan again with --keep-renewed")
	}
}

// writeNextStep ends a preview.
func (j *revertJob) writeNextStep(r *revert.Revert) {
	commands := j.commands(r)
	if r.Drift().Keys+r.Report().Changed > 0 && commands.canBeExact {
		next := "add --replan"
		if j.directory != "" {
			next = "run: " + j.WithProgramName(commands.replan("--resume"))
		}
		fmt.Fprintf(j.Out, "to revert the changed keys too, stop their writers, and %s\n", next)
		return
	}
	at := r.Report().Timestamp
	apply := applyFlags(commands.isInexact && !j.isSet("exact"))
	next := "add " + apply
	switch {
	case r.Report().Done() == r.Report().Keys():
		return
	case r.Kept().Linked > 0:
		fmt.Fprintln(j.Out, "this is a preview; a table or a tree has been written since, so --apply would be refused")
		return
	case j.directory != "":
		next = "run: " + j.WithProgramName(commands.resume())
	case j.isSet("age"):
		next = fmt.Sprintf("replace --age with: --at %d %s", at, apply)
	case j.store != nil && !j.isSet("at"): // a newer backup may have the mistake
		next = fmt.Sprintf("add: --at %d %s", at, apply)
	case j.isSet("at") && j.until != at:
		next = fmt.Sprintf("replace --at with: --at %d %s", at, apply)
	}
	fmt.Fprintf(j.Out, "this is a preview; to write the keys, %s\n", next)
}
