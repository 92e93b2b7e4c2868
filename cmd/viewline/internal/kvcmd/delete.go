package kvcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cmd/viewline/internal/cli"
	"github.com/viewline/viewline/cmd/viewline/internal/linked"
	"github.com/viewline/viewline/cmd/viewline/internal/revert"
	"github.com/viewline/viewline/internal/base/text/keytext"
	"github.com/viewline/viewline/internal/parts/callopt"
	"github.com/viewline/viewline/txn"
)

const (
	// previewBatchKeys is the number of keys that --dry-run reads from one snapshot.
	previewBatchKeys = 1000
	// deleteTimeout replaces the default of --timeout for the transactions of --prefix, which can be large.
	deleteTimeout = time.Minute
	// savePlansMax is how often --save copies the keys, if they change before any is deleted.
	savePlansMax = 3
)

const deleteHelp = `Delete keys in one transaction. Deleting a key that does not exist is not an error. A table or a
tree can only be deleted as a whole, unless you pass --raw.

` + conditionHelp + `

The command prints nothing, except with -o json:
  {"committed": true, "timestamp": "...", "objects": [{"oid": ...}, ...]}

With --prefix, it deletes all keys that start with the argument, and prints their number; with
-o json, as {"deleted": N}. That is one transaction for up to 50,000 keys and 16 MiB. A larger prefix,
or one whose keys expire constantly, is deleted in batches until one transaction leaves it empty. If
writers keep filling it, the exit code is 3. Each transaction may take a minute, or an explicit
--timeout. The command is safe to run again after an interruption. It skips the gateway's idempotency
records, unless the prefix is theirs. On standard error, it first prints the command that brings back
the keys as they were at its start, and until when the history allows that at most.

--save first copies the keys into a directory, so that the undo needs no history. Their values then
count towards the 16 MiB. It deletes only what it has saved: if writers keep changing a prefix that
needs several transactions, it stops, and the exit code is 3. Each run needs a new directory.

--dry-run only counts the keys, and shows the first and the last; with -o json, it prints
{"deleted": N, "dry_run": true}. With VIEWLINE_DRY_RUN=true instead, the command refuses to run.`

func (a *app) deleteCommand() *cobra.Command {
	var prefix, all, dryRun bool
	var saveTo string
	var condition *conditionFlags
	var guard Guard
	command := &cobra.Command{
		Use: "delete KEY...", Short: "Delete keys atomically, or by prefix",
		Long: deleteHelp,
		Example: `  viewline delete alice bob
  viewline delete --prefix session/ --dry-run
  viewline delete --prefix session/ --save sessions
  viewline delete --prefix "" --all     # every key`,
		Args: cobra.MinimumNArgs(1),
		RunE: func(cmd *cobra.Command, arguments []string) error {
			if cmd.Flags().Changed("save") && !prefix {
				return cli.Usagef("--save requires --prefix")
			}
			if prefix && condition.isSet() {
				return cli.Usagef("--prefix takes no condition, because it may need several transactions")
			}
			if prefix {
				a.WarnOfIgnoredVariables(cmd.Flags())
				job := prefixDelete{app: a, timeout: deleteTimeout}
				if cmd.Flags().Changed("timeout") {
					job.timeout = a.Timeout
				}
				return job.run(cmd.Context(), guard, arguments, all, dryRun, saveTo)
			}
			if dryRun {
				return cli.Usagef("--dry-run requires --prefix")
			}
			if all {
				return cli.Usagef("--all requires --prefix")
			}
			oids, err := a.KeyFormat.ParseKeys(arguments...)
			if err != nil {
				return err
			}
			return a.commitWrites(cmd.Context(), condition, guard, func(t *clerk.Txn) error {
				var err error
				for _, oid := range oids {
					err = errors.Join(err, t.Delete(oid))
				}
				return err
			}, oids...)
		},
	}
	condition = a.addConditionFlags(command)
	guard.AddFlag(command)
	command.Flags().BoolVar(&prefix, "prefix", false, "delete all keys that start with the argument")
	command.Flags().BoolVar(&all, "all", false, "allow an empty prefix, which deletes every key")
	command.Flags().BoolVar(&dryRun, "dry-run", false, "with --prefix, count the keys and delete nothing")
	command.Flags().StringVar(&saveTo, "save", "", "with --prefix, first save the keys in this `directory`")
	cli.CommandLineOnly(command.Flags(), "prefix", "all", "dry-run", "save")
	return command
}

// prefixDelete is a call of viewline delete --prefix.
type prefixDelete struct {
	*app
	timeout time.Duration // of each transaction; 0 means none
}

func (a prefixDelete) run(
	ctx context.Context, guard Guard, arguments []string, all, dryRun bool, saveTo string,
) (err error) {
	if len(arguments) > 1 {
		return cli.Usagef("--prefix accepts only one prefix")
	}
	within, err := a.KeyFormat.ParsePrefix(arguments[0])
	if err != nil {
		return err
	}
	if within.From == "" && !all { // probably an unset shell variable
		return cli.Usagef("an empty prefix deletes every key; pass --all to confirm")
	}
	c, err := a.Dial(ctx)
	if err != nil {
		return cli.Interrupted(ctx, err, "nothing was deleted")
	}
	defer func() { err = errors.Join(err, c.Close()) }()
	checking, cancel := a.WithTimeout(ctx)
	defer cancel()
	if err := guard.check(checking, c, nil, within); err != nil {
		return cli.Interrupted(ctx, err, "nothing was deleted")
	}
	if saveTo == "" {
		if err := a.writeUndoReach(ctx, c, within); err != nil {
			return cli.Interrupted(ctx, err, "nothing was deleted")
		}
	}
	var deleted int
	switch {
	case dryRun:
		return cli.Interrupted(ctx, a.previewDelete(ctx, c, within, arguments[0]), "nothing was deleted")
	case saveTo != "":
		deleted, err = a.saveAndDelete(ctx, c, within, saveTo)
	default:
		deleted, err = a.deleteIntoHistory(ctx, c, within)
	}
	if err != nil {
		return err
	}
	if deleted == 0 {
		a.HintIfEscaped(arguments[0])
	}
	if a.Output == "json" {
		return a.WriteJSON(map[string]int{"deleted": deleted})
	}
	_, err = fmt.Fprintf(a.Out, "deleted %d keys\n", deleted)
	return err
}

// deleteIntoHistory deletes a range, of which only the shards' history keeps a copy.
func (a prefixDelete) deleteIntoHistory(ctx context.Context, c *clerk.Clerk, within clerk.Range) (int, error) {
	if err := a.writeReturnPoint(ctx, c, within); err != nil {
		return 0, cli.Interrupted(ctx, err, "nothing was deleted")
	}
	deleted, err := a.deleteRange(ctx, c, within)
	if err != nil {
		again := "run the command again"
		if errors.Is(err, clerk.ErrRangeBusy) {
			again = "stop the writers of the prefix, and " + again
		}
		hint := fmt.Sprintf("at least %d keys were deleted; %s to delete the rest", deleted, again)
		if deleted > 0 {
			return 0, cli.Interrupted(ctx, cli.AfterPartialEffect(err, hint), hint)
		}
		return 0, cli.Interrupted(ctx, cli.WithHint(err, hint), hint)
	}
	return deleted, nil
}

// saveAndDelete deletes a range as an exact revert to a state without keys. That deletes no value which it has not
// saved, and succeeds only if the range ends empty.
func (a prefixDelete) saveAndDelete(
	ctx context.Context, c *clerk.Clerk, within clerk.Range, directory string,
) (int, error) {
	progress := a.Progress()
	defer progress.Clear()
	options := revert.Options{
		Timeout: cmp.Or(a.timeout, math.MaxInt64/2), Progress: progress.Show, Verb: "deleted", IsRaw: true,
	}
	// The undo is printed once keys are about to be deleted in several transactions, or may have been.
	writeUndo := sync.OnceFunc(func() {
		progress.Clear()
		quoted := keytext.ShellQuote(directory)
		fmt.Fprintf(a.Err, "this delete can be undone for as long as you keep %s\n", quoted)
		a.writeUndo("--undo " + quoted)
	})
	options.NotAtomic = writeUndo
	r, err := deleteSaved(ctx, c, within, directory, options)
	switch {
	case r != nil:
		defer r.Close()
		if err == nil || r.MayHaveWritten() {
			writeUndo()
		}
		return int(r.Report().Reverted), explainSavedDelete(ctx, r, err)
	case errors.Is(err, revert.ErrDirectory), errors.Is(err, syscall.ENOSPC):
		err = cli.WithHint(err, "nothing was deleted; pass another directory to --save")
	case errors.Is(err, revert.ErrDrift):
		err = cli.WithHint(err, "nothing was deleted or saved; stop the writers of the prefix, and retry")
	}
	return 0, cli.Interrupted(ctx, err, "nothing was deleted")
}

// deleteSaved saves a range and deletes it. If the keys change in between, it does both in one transaction if they fit,
// and otherwise starts again. It returns no Revert if it has left no files.
func deleteSaved(
	ctx context.Context, c *clerk.Clerk, within clerk.Range, directory string, options revert.Options,
) (*revert.Revert, error) {
	for range savePlansMax {
		r, err := revert.Prepare(ctx, c, directory, revert.Selection{Within: within}, revert.FromNothing(), options)
		if err != nil {
			return nil, err
		}
		isAtomic := r.Report().Atomic
		err = r.Apply(ctx)
		if !errors.Is(err, revert.ErrDrift) || r.MayHaveWritten() {
			return r, err
		}
		r.Discard()
		if isAtomic {
			return revert.DeleteAtomically(ctx, c, directory, within, options)
		}
	}
	return nil, revert.ErrDrift
}

// explainSavedDelete adds the next step to an error of Apply.
func explainSavedDelete(ctx context.Context, r *revert.Revert, err error) error {
	if err == nil {
		return nil
	}
	again := "run the command again with another directory, and keep both"
	if errors.Is(err, revert.ErrDrift) || errors.Is(err, revert.ErrTooSlow) {
		again = "stop the writers of the prefix, " + again
	}
	hint := fmt.Sprintf("at least %d keys were deleted; to delete the rest, %s", r.Report().Reverted, again)
	return cli.Interrupted(ctx, cli.WithHint(err, hint), hint)
}

// writeReturnPoint prints a current timestamp. It does so before the deletion, which may be killed.
func (a *app) writeReturnPoint(ctx context.Context, c *clerk.Clerk, within clerk.Range) error {
	if strings.HasPrefix(within.From, callopt.RecordPrefix) {
		fmt.Fprintln(a.Err, "note: a revert skips the gateway's records, so only a delete with --save can be undone")
		return nil
	}
	ctx, cancel := a.WithTimeout(ctx)
	defer cancel()
	return c.View(ctx, func(s *clerk.Snapshot) error {
		selected := within
		for object, err := range s.Scan(ctx, within, clerk.ScanOptions{Limit: 1, KeysOnly: true}) {
			if err != nil {
				return err
			}
			// A revert accepts only a whole table or tree.
			if structure, is := linked.Of(object.OID); is && structure.Range().From < within.From {
				selected = structure.Range()
			}
		}
		a.writeUndo(fmt.Sprintf("%s --at %d", revert.PrefixArguments(selected), s.Timestamp()))
		return nil
	})
}

// writeUndo prints the command that previews the undo of a delete.
func (a *app) writeUndo(arguments string) {
	fmt.Fprintf(a.Err, "to undo this, use %s %s --only-missing\n",
		a.WithProgramName(a.CommandOnCluster("revert")), arguments)
}

// previewDelete counts the keys of a range. It works in batches, so that neither --timeout nor the history limits
// their number.
func (a *app) previewDelete(ctx context.Context, c *clerk.Clerk, within clerk.Range, prefix string) (err error) {
	var count int
	var first, last string
	batch := clerk.ScanOptions{Limit: previewBatchKeys, KeysOnly: true}
	for limit := 0; count == limit; limit += previewBatchKeys {
		limited, cancel := a.WithTimeout(ctx)
		err := c.View(limited, func(s *clerk.Snapshot) error {
			for object, err := range s.Scan(limited, within, batch) {
				if err != nil {
					return err
				}
				count++
				first = cmp.Or(first, object.OID)
				last = object.OID
			}
			return nil
		})
		cancel()
		if err != nil {
			return err
		}
		within.From = txn.Successor(last)
	}
	span := ""
	if count == 0 {
		a.HintIfEscaped(prefix)
	} else {
		span = fmt.Sprintf(", from %s to %s", a.KeyFormat.Quote(first), a.KeyFormat.Quote(last))
	}
	if a.Output == "json" {
		return a.WriteJSON(map[string]any{"deleted": count, "dry_run": true})
	}
	_, err = fmt.Fprintf(a.Out, "would delete %d keys%s\n", count, span)
	return err
}

// deleteRange is Clerk.DeleteRange with progress and a timeout for each transaction.
func (a prefixDelete) deleteRange(ctx context.Context, c *clerk.Clerk, within clerk.Range) (deleted int, err error) {
	progress := a.Progress()
	defer progress.Clear()
	show := func(deleted int) { progress.Show("deleted %d keys", deleted) }
	return c.DeleteRange(callopt.WithDeletion(ctx, callopt.Deletion{Timeout: a.timeout, Progress: show}), within)
}
