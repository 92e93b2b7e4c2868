package admincmd

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cmd/viewline/internal/cli"
	"github.com/viewline/viewline/cmd/viewline/internal/gateway"
	"github.com/viewline/viewline/cmd/viewline/internal/revert"
	"github.com/viewline/viewline/internal/admin/backup"
	"github.com/viewline/viewline/internal/base/text/keytext"
	"github.com/viewline/viewline/txn"
)

const revertHelp = `Return the keys with a prefix, or with --all every key, to an earlier time, while the cluster
serves. It restores values and expiries, and deletes the keys that were added. It also deletes those
whose old expiry has passed, unless you pass --keep-renewed. Without --apply, it only shows what it
would do.

With --only-missing, it only creates the absent keys, which undoes a delete. It keeps and reports the
keys that were written since. If any belongs to a table or a tree, --apply writes nothing and exits
with 3. A revert of several transactions may find such a write only after it has written keys.

The old state comes from the shards' history or, with --backup, from the newest backup at or before
that time. Do not revert leases, queues or plain counters; see docs/operate/FAILURES.md. The keys
under ` + gateway.DefaultIdempotencyPrefix + ` are always skipped.

It succeeds only if every selected key ends in its old state. If another writer changes one, it exits
with 3, and prints the command that plans again. A revert of one transaction then writes nothing. A
larger one stops, and also prints the way back. It is one transaction if at most 50,000 keys and 16 MiB
differ. Above 250,000 selected keys or 256 MiB, or if keys expire constantly, a change during that
transaction is found only afterwards. It refuses to revert a part of a table or a tree.

With --exact=false, a key that changes after the revert has begun is left as it is, and reported; the
exit code is still 0. That can split another writer's transaction, so it suits only independent keys.
A change of a table or a tree that the revert writes still stops it.

Before it writes, it saves the selected keys in a directory; those that differ are in the export files
old.jsonl and current.jsonl. --resume and --undo need only that directory, and not the history. With
--replan, they compare it with the current keys again, and so also revert all writes since. The
directory needs room for another, temporary copy of the old keys; a preview without --save uses
$TMPDIR. If the command is killed while it plans, repeat it with the same --save.

Once it has started, the revert waits a minute for each transaction, or for an explicit --timeout.
On a slow link, raise that, or make the transactions smaller with --batch-kib.

With -o json, the plan is in the fields timestamp, began, create, replace, delete, renewed, expired,
atomic and was_empty. The result is in reverted, changed, kept, lapsed, drift, drift_unknown,
unverified, gap, directory, dry_run and already_finished.

` + locationHelp

// revertFlags are the flags of viewline revert.
type revertFlags struct {
	prefix, at, location, saveTo, resume, undo string
	skip                                       []string
	age                                        time.Duration
	all, otherCluster, allowsSuspect, apply    bool
	exact, replan                              bool
	mode                                       revert.Mode
	batchKiB                                   uint32
}

// revertJob is a call of viewline revert.
type revertJob struct {
	*app
	revertFlags
	isSet     func(flag string) bool
	keys      revert.Selection
	moment    cli.Moment    // the parsed --at
	until     txn.Timestamp // of --at or --age
	clock     cli.Clock
	store     backup.Store // nil without --backup
	directory string
	// wasFinished is set if an earlier command has finished the revert.
	wasFinished bool
	// surveyErr is why the drift is unknown.
	surveyErr error
}

func (a *app) revertCommand() *cobra.Command {
	j := &revertJob{app: a}
	command := &cobra.Command{
		Use: "revert [PREFIX]", Short: "Return keys to an earlier time", Long: revertHelp,
		Example: `  viewline revert user/ --age 90s --save fix   # preview, and keep the old values
  viewline revert --resume fix --apply         # write them, or finish after an interruption
  viewline revert --undo fix --apply
  viewline revert user/ --at 2027-01-31T12:00:00Z --only-missing --apply
  viewline revert --all --skip lease/ --backup /mnt/backups`,
		Args: cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, arguments []string) error {
			if err := j.parse(arguments); err != nil {
				return err
			}
			a.WarnOfIgnoredVariables(cmd.Flags())
			defer a.CancelOnClosedOutput(cmd)()
			return j.run(cmd.Context())
		},
	}
	flags := command.Flags()
	j.isSet = flags.Changed
	flags.StringVar(&j.prefix, "prefix", "", "the same as the argument PREFIX")
	cli.AllowEmpty(flags, "prefix", "only with --all")
	flags.BoolVar(&j.all, "all", false, "revert every key")
	flags.StringArrayVar(&j.skip, "skip", nil, "leave the keys with this `prefix`; may be repeated")
	flags.StringVar(&j.at, "at", "", "return to this time or timestamp")
	flags.DurationVar(&j.age, "age", 0, "return to the state of this long ago")
	flags.StringVar(&j.location, "backup", "", "read the old state from a backup in this `LOCATION`")
	flags.BoolVar(&j.otherCluster, "other-cluster", false, "accept a backup of another cluster")
	addAllowSuspect(flags, &j.allowsSuspect)
	flags.BoolVar(&j.apply, "apply", false, "write the keys")
	flags.StringVar(&j.saveTo, "save", "",
		"save the revert in this `directory` (default with --apply: ./revert-TIME-ID)")
	flags.StringVar(&j.resume, "resume", "", "continue the revert that is saved in this `directory`")
	flags.StringVar(&j.undo, "undo", "", "undo the revert that is saved in this `directory`")
	flags.BoolVar(&j.exact, "exact", true, "if false, leave the keys that others have changed, instead of failing")
	flags.BoolVar(&j.replan, "replan", false, "with --resume or --undo, make a new plan from the current keys")
	flags.BoolVar(&j.mode.OnlyMissing, "only-missing", false, "create the absent keys, and leave all others")
	flags.BoolVar(&j.mode.KeepRenewed, "keep-renewed", false, "leave the keys whose old expiry has passed")
	flags.Uint32Var(&j.batchKiB, "batch-kib", 0, "write about this many `KiB` in each transaction")
	cli.CommandLineOnly(flags, "exact", "replan", "only-missing", "keep-renewed", "batch-kib")
	cli.CommandLineOnly(flags, append(planningFlags(), "apply", "save", "resume", "undo")...)
	return command
}

// planningFlags are the flags whose values a saved revert has fixed.
func planningFlags() []string {
	return []string{"prefix", "all", "skip", "at", "age", "backup", "other-cluster", allowSuspectFlag}
}

func (j *revertJob) parse(arguments []string) error {
	switch {
	case j.demandsExact() && j.mode.OnlyMissing:
		return cli.Usagef("--exact cannot be used with --only-missing, which keeps newer writes")
	case j.isSet("batch-kib") && (j.batchKiB == 0 || j.batchKiB > txn.TxnBytesMax>>10):
		return cli.Usagef("invalid --batch-kib %d: must be 1 to %d", j.batchKiB, txn.TxnBytesMax>>10)
	case j.resume == "" && j.undo == "" && j.replan:
		return cli.Usagef("--replan requires --resume or --undo")
	case j.resume == "" && j.undo == "":
		return cmp.Or(j.parseKeys(arguments), j.parseSource())
	case j.saveTo != "" && !j.continues() && isSameDirectory(j.saveTo, cmp.Or(j.resume, j.undo)):
		return cli.Usagef("--replan and --undo need a new directory for --save")
	case j.resume != "" && j.undo != "":
		return cli.Usagef("--resume cannot be used with --undo")
	case j.continues() && (j.saveTo != "" || j.mode != revert.Mode{}):
		return cli.Usagef("--resume cannot be used with --save, --only-missing or --keep-renewed, except with --replan")
	case len(arguments) > 0 || slices.ContainsFunc(planningFlags(), j.isSet):
		return cli.Usagef("--resume and --undo take the keys and the time from the directory: "+
			"pass neither a prefix nor any of --%s", strings.Join(planningFlags(), ", --"))
	}
	return nil
}

func isSameDirectory(a, b string) bool {
	first, errFirst := os.Stat(a)
	second, errSecond := os.Stat(b)
	return filepath.Clean(a) == filepath.Clean(b) || (errFirst == nil && errSecond == nil && os.SameFile(first, second))
}

// demandsExact reports whether the command line has --exact, which is the default unless a plan only creates keys.
func (j *revertJob) demandsExact() bool { return j.isSet("exact") && j.exact }

// continues reports whether the command uses a saved plan, instead of making one.
func (j *revertJob) continues() bool { return j.resume != "" && !j.replan }

func (j *revertJob) parseKeys(arguments []string) (err error) {
	if len(arguments) > 0 {
		if j.isSet("prefix") {
			return cli.Usagef("pass the prefix either as an argument or with --prefix")
		}
		j.prefix = arguments[0]
	}
	if j.prefix != "" {
		if j.keys.Within, err = j.KeyFormat.ParsePrefix(j.prefix); err != nil {
			return err
		}
	}
	if isEmpty := j.keys.Within.From == ""; isEmpty != j.all {
		return cli.Usagef("pass either a prefix, or --all to revert every key")
	}
	j.keys.Skip = []clerk.Range{clerk.Prefix(gateway.DefaultIdempotencyPrefix)}
	for _, prefix := range j.skip {
		skipped, err := j.KeyFormat.ParsePrefix(prefix)
		if err != nil {
			return err
		}
		j.HintIfEscaped(prefix)
		j.keys.Skip = append(j.keys.Skip, skipped)
	}
	for _, skipped := range j.keys.Skip {
		if skipped.Contains(j.keys.Within.From) {
			return cli.Usagef("nothing to revert: the keys with the prefix %s are skipped",
				j.KeyFormat.Quote(skipped.From))
		}
	}
	j.warnOfIdempotencyRecords()
	return nil
}

func (j *revertJob) parseSource() (err error) {
	switch {
	case j.isSet("at") && j.isSet("age"):
		return cli.Usagef("--at and --age cannot be used together")
	case j.isSet("age") && j.age <= 0:
		return cli.Usagef("invalid --age %v: must be positive", j.age)
	case j.isSet("backup"):
		if j.store, err = j.openLocation(j.location); err != nil {
			return err
		}
	case j.otherCluster:
		return cli.Usagef("--other-cluster requires --backup")
	case !j.isSet("at") && !j.isSet("age"):
		return cli.Usagef("pass the time to return to with --at or --age, or a backup with --backup")
	}
	j.moment.Timestamp = math.MaxUint64
	if j.isSet("at") {
		j.moment, err = cli.ParseMoment("at", j.at)
	}
	return err
}

func (j *revertJob) run(ctx context.Context) (err error) {
	const unchanged = "this command has written no key"
	c, err := j.Dial(ctx)
	if err != nil {
		return cli.Interrupted(ctx, err, unchanged)
	}
	defer func() { err = errors.Join(err, c.Close()) }()
	r, err := j.open(ctx, c)
	j.Progress().Clear()
	if err != nil {
		return cli.Interrupted(ctx, j.explainTime(ctx, j.explain(err)), unchanged)
	}
	j.exact = r.IsExact()
	isTemporary := !j.continues() && j.saveTo == "" && (!j.apply || r.Report().Keys() == 0)
	defer func() {
		if j.directory == "" {
			r.Discard()
		} else {
			r.Close()
		}
	}()
	j.writePlanWarnings(r)
	j.wasFinished = j.continues() && r.Report().Done() == r.Report().Keys()
	isWriting := j.apply && !r.IsFinished()
	if isWriting {
		if err := r.MarkUndone(ctx); err != nil {
			return cli.Interrupted(ctx, err, unchanged)
		}
		if r.Report().Done() < r.Report().Keys() {
			fmt.Fprintf(j.Err, "the old and the current values are saved in %s\n", keytext.ShellQuote(j.directory))
		}
		err = r.Apply(ctx)
	}
	if err == nil && j.needsSurvey(r) {
		j.surveyErr = r.Survey(ctx)
		if isWriting && r.Kept().Linked > 0 { // a writer has come between two transactions
			err = revert.ErrDrift
		}
	}
	j.Progress().Clear()
	if err != nil {
		return j.explainUnfinished(ctx, r, err)
	}
	if isTemporary {
		j.directory = ""
	}
	return j.writeResult(ctx, r)
}

// needsSurvey reports whether the output could otherwise omit a key that has changed.
func (j *revertJob) needsSurvey(r *revert.Revert) bool {
	isJustCompared := j.replan || (j.resume == "" && j.undo == "")
	switch {
	case r.Mode().OnlyMissing:
		return true
	case j.exact && j.apply:
		return false
	case isJustCompared:
		return j.apply && r.Report().Keys() > 0
	default:
		return true
	}
}

// explain adds the remedy to an error of open.
func (j *revertJob) explain(err error) error {
	err = cli.ExplainSnapshot(err, j.until)
	switch {
	case errors.Is(err, clerk.ErrSnapshotTooOld):
		return cli.WithHint(err, "nothing was changed; choose a later time (viewline status shows the earliest), "+
			"or read a backup with --backup LOCATION")
	case errors.Is(err, syscall.ENOSPC):
		return cli.WithHint(err, "nothing was changed; pass --save with a directory that has room for the keys; "+
			"a preview without it uses $TMPDIR")
	case errors.Is(err, backup.ErrCluster):
		return cli.WithHint(err, "check the location; to use this backup, as after a restore, pass --other-cluster")
	case errors.Is(err, backup.ErrNone):
		return cli.WithHint(err, "check the location")
	case errors.Is(err, revert.ErrInconsistent):
		return cli.WithHint(err, "nothing was changed")
	case errors.Is(err, revert.ErrUndone):
		again := revertCommands{command: j.CommandOnCluster("revert"), directory: j.resume}.replan("--resume")
		return cli.WithHint(err, "begin a new revert, or to plan this one again, run: "+again)
	case errors.Is(err, revert.ErrOccupied), errors.Is(err, revert.ErrDirectory) && j.resume == "" && j.undo == "":
		return cli.WithHint(err, "choose another directory with --save, or continue a saved revert with --resume")
	}
	return err
}

// open chooses the directory, and prepares or loads the revert.
func (j *revertJob) open(ctx context.Context, c *clerk.Clerk) (*revert.Revert, error) {
	if err := j.chooseTime(ctx, c); err != nil {
		return nil, err
	}
	options := revert.Options{Progress: j.Progress().Show, NotAtomic: func() {
		j.Progress().Clear()
		fmt.Fprintln(j.Err, "warning:", notAtomic)
	}}
	options.Mode = j.mode
	options.Inexact = !j.exact
	options.BatchBytes = int64(j.batchKiB) << 10
	if j.isSet("timeout") {
		options.Timeout = cmp.Or(j.Timeout, math.MaxInt64/2)
	}
	name := fmt.Sprintf("revert-%s-%.6s", time.Now().UTC().Format("20060102-150405"), rand.Text())
	if !j.apply {
		name = filepath.Join(os.TempDir(), "viewline-revert-"+rand.Text())
	}
	j.directory = cmp.Or(j.saveTo, name)
	r, err := j.load(ctx, c, options)
	if errors.Is(err, revert.ErrPartial) && !j.apply && !j.replan && !j.isSet("exact") {
		options.Inexact = true // a preview writes nothing, and prints the flag that the plan needs
		r, err = j.load(ctx, c, options)
	}
	if err != nil {
		return nil, err
	}
	if err := j.check(ctx, r); err != nil {
		if j.continues() {
			r.Close()
		} else {
			r.Discard()
		}
		return nil, err
	}
	return r, nil
}

// check refuses a plan that must not be applied, also in a preview.
func (j *revertJob) check(ctx context.Context, r *revert.Revert) error {
	if j.demandsExact() && r.Mode().OnlyMissing {
		return fmt.Errorf("%w: %s only brings missing keys back", revert.ErrPartial, j.directory)
	}
	return r.CheckStructures(ctx)
}

func (j *revertJob) load(ctx context.Context, c *clerk.Clerk, options revert.Options) (*revert.Revert, error) {
	switch {
	case j.replan:
		return revert.Replan(ctx, c, j.directory, cmp.Or(j.resume, j.undo), j.undo != "", options)
	case j.resume != "":
		j.directory = j.resume
		return revert.Open(ctx, c, j.directory, options)
	case j.undo != "":
		return revert.PrepareUndo(ctx, c, j.directory, j.undo, options)
	}
	source, err := j.source(ctx, c)
	if err != nil {
		return nil, err
	}
	if err := j.CheckShardsServe(ctx, c, j.keys.Within); err != nil {
		return nil, err
	}
	return revert.Prepare(ctx, c, j.directory, j.keys, source, options)
}

func (j *revertJob) source(ctx context.Context, c *clerk.Clerk) (none revert.Source, err error) {
	if j.store == nil {
		return revert.FromHistory(j.until), nil
	}
	manifest, err := backup.ReadManifest(ctx, j.store)
	if err != nil {
		return none, err
	}
	if own := fmt.Sprintf("%x", c.Cluster()); manifest.Cluster != own && !j.otherCluster {
		return none, fmt.Errorf("%w: they belong to cluster %s, but this is cluster %s",
			backup.ErrCluster, manifest.Cluster, own)
	}
	chain, err := manifest.Until(j.until)
	if err != nil {
		return none, err
	}
	used := chain[len(chain)-1].Timestamp
	if j.isSet("at") && j.until.Millis() > max(j.clock.Now, used).Millis() { // another cluster's clock may be ahead
		return none, clerk.ErrFutureTimestamp
	}
	if (j.isSet("at") || j.isSet("age")) && used.Millis() != j.until.Millis() {
		fmt.Fprintf(j.Err, "note: the keys return to %s, the time of the last backup before %s\n",
			cli.FormatTimestamp(used), cli.FormatTimestamp(j.until))
	}
	return revert.FromBackup(j.store, chain), j.admitChain(chain, j.allowsSuspect)
}
