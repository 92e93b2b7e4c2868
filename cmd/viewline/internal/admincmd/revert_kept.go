package admincmd

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/viewline/viewline/cmd/viewline/internal/revert"
	"github.com/viewline/viewline/internal/base/text/keytext"
)

// listKept prints the keys that --only-missing leaves different from the old state.
func (j *revertJob) listKept(kept revert.Kept) {
	fmt.Fprintf(j.Err, "warning: %d selected keys have been written since the old state, and are kept\n", kept.Keys)
	j.listKeys(kept.First)
}

// warnOfKept says that the result of --only-missing is a mixture of two states, if it is.
func (j *revertJob) warnOfKept(r *revert.Revert) {
	if r.Kept().Keys == 0 {
		return
	}
	j.listKept(r.Kept())
	fmt.Fprintln(j.Err, "warning: keys that belong together, as in a table or a tree, can then be inconsistent")
	fmt.Fprintln(j.Err, j.WithProgramName(j.exactAdvice(r)))
}

// linkedHint says how to go on after --only-missing has found newer keys of a table or a tree.
func (j *revertJob) linkedHint(r *revert.Revert) string {
	state := "nothing was written, because the old keys could make it inconsistent"
	if r.MayHaveWritten() {
		state = fmt.Sprintf("it may be inconsistent, because at least %d of %d old keys were already created",
			r.Report().Reverted, r.Report().Keys())
	}
	return fmt.Sprintf("a table or a tree has been written since; %s\n  %s", state, j.exactAdvice(r))
}

// exactAdvice ends with the command that previews a return to the whole old state.
func (j *revertJob) exactAdvice(r *revert.Revert) string {
	const advice = "to restore the exact old state instead, which discards those writes, stop the writers, and "
	commands := j.commands(r)
	commands.directory = cmp.Or(j.resume, j.undo)
	switch {
	case !r.HasWholeSource():
		return advice + "begin a new revert without --only-missing"
	case j.undo != "":
		return advice + "run: " + commands.replan("--undo")
	case j.resume != "":
		return advice + "run: " + commands.replan("--resume")
	}
	return fmt.Sprintf("%srun: %s %s --at %d%s",
		advice, commands.command, j.planningArguments(), r.Report().Timestamp, commands.linkFlags)
}

// planningArguments returns the shell words that select the same keys and the same source again, without the time.
func (j *revertJob) planningArguments() string {
	var words []string
	if j.isSet("key-format") {
		words = append(words, "--key-format", j.KeyFormat.String())
	}
	switch {
	case j.all:
		words = append(words, "--all")
	case strings.HasPrefix(j.prefix, "-"):
		words = append(words, "--prefix", keytext.ShellQuote(j.prefix))
	default:
		words = append(words, keytext.ShellQuote(j.prefix))
	}
	for _, prefix := range j.skip {
		words = append(words, "--skip", keytext.ShellQuote(prefix))
	}
	if j.store != nil {
		words = append(words, "--backup", keytext.ShellQuote(j.location))
	}
	if j.allowsSuspect {
		words = append(words, "--"+allowSuspectFlag)
	}
	if j.otherCluster {
		words = append(words, "--other-cluster")
	}
	return strings.Join(words, " ")
}
