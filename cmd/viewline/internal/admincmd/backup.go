package admincmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"regexp"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cmd/viewline/internal/cli"
	"github.com/viewline/viewline/internal/admin/backup"
	"github.com/viewline/viewline/internal/admin/backup/bucket"
	"github.com/viewline/viewline/internal/admin/operator"
	"github.com/viewline/viewline/internal/base/sys/diskspace"
	"github.com/viewline/viewline/internal/parts/route"
)

// locationHelp is the help text for the LOCATION argument.
const locationHelp = `LOCATION is a directory, or s3://BUCKET/PREFIX for an S3-compatible object store. Configure S3 with
AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY, AWS_REGION, AWS_ENDPOINT_URL and AWS_CA_BUNDLE, or in the
URL:
  s3://BUCKET/PREFIX?endpoint=https://HOST:PORT&region=NAME&credentials=env|profile|role`

// urlPattern matches an argument that looks like a URL or like HOST:/PATH. One letter before the colon is a Windows drive.
const urlPattern = `^\s*[A-Za-z0-9][A-Za-z0-9+.@_-]+:/|^(?i:s3):`

// megabyte is the unit of --rate.
const megabyte = 1e6

// busyRate is the limit of a backup without --rate while the cluster has other clients, in bytes per second.
const busyRate = 12 * megabyte

// idempotencyKeyMax is the longest --idempotency-key, in bytes.
const idempotencyKeyMax = 255

// repeatReportAge is the age up to which a retry reports the backup of an earlier attempt, which may have been killed
// before its own report. A key that never changes must not silence the alerts.
const repeatReportAge = time.Hour

// backupFlags are the flags of viewline backup.
type backupFlags struct {
	incremental    bool
	rate           float64
	hasRate        bool
	metricsFile    string
	location       string
	idempotencyKey string
	pruneWhenFull  bool
	keep           retention
	keepExplicit   bool // the command line has a flag of keep; its variables may be meant for prune
}

func (f *backupFlags) validate() error {
	switch {
	case f.rate != 0 && !(f.rate*megabyte >= backup.RateMin && f.rate <= math.MaxInt64/megabyte):
		return cli.Usagef("invalid --rate %v: must be at least %v, or 0 for no limit", f.rate, backup.RateMin/megabyte)
	case len(f.idempotencyKey) > idempotencyKeyMax || !utf8.ValidString(f.idempotencyKey):
		return cli.Usagef("invalid --idempotency-key: must be UTF-8 text of at most %d bytes", idempotencyKeyMax)
	case f.pruneWhenFull:
		return f.keep.validate()
	case f.keepExplicit:
		return cli.Usagef("--keep-full and --keep-within need --prune-when-full, or the command backup prune")
	default:
		return nil
	}
}

func (a *app) backupCommand() *cobra.Command {
	var f backupFlags
	command := &cobra.Command{
		Use: "backup LOCATION", Short: "Back up a running cluster at one timestamp",
		Long: `Back up all keys as of one timestamp while the cluster keeps serving, however long the backup takes.
--incremental saves only the changes since the last backup in LOCATION. A full backup is made instead
if a file of that backup is missing or truncated, if it depends on a release before 1.4.0, or if the
cluster may have lost writes that it contains. An interrupted backup leaves the existing backups
intact. A concurrent backup to the same location is refused.

If a scheduler retries the command, give all attempts the same --idempotency-key, such as the date.
Otherwise each attempt adds a backup, and prune --keep-full removes an older one for it.

` + locationHelp + `

--timeout applies to connecting and to the shards' first response.`,
		Example: `  viewline backup /mnt/backups
  viewline backup /mnt/backups --incremental
  viewline backup verify /mnt/backups`,
		Args: func(cmd *cobra.Command, arguments []string) error { // runs before the variables are read
			f.keepExplicit = cmd.Flags().Changed("keep-full") || cmd.Flags().Changed("keep-within")
			return cobra.ExactArgs(1)(cmd, arguments)
		},
		RunE: func(cmd *cobra.Command, arguments []string) error {
			if err := f.validate(); err != nil {
				return err
			}
			store, err := a.openLocation(arguments[0])
			if err != nil {
				return err
			}
			f.location = arguments[0]
			f.hasRate = cmd.Flags().Changed("rate")
			if err := a.checkMetricsFile(f); err != nil {
				return err
			}
			return a.backup(cmd.Context(), store, f)
		},
	}
	command.Flags().BoolVar(&f.incremental, "incremental", false,
		"save only the changes since the last backup in LOCATION (VIEWLINE_INCREMENTAL)")
	command.Flags().Float64Var(&f.rate, "rate", 0,
		"read limit in MB/s, counting 1000 extra bytes per key; 0 means no limit "+
			"(default: 12, but none while the cluster is idle) (VIEWLINE_RATE)")
	command.Flags().StringVar(&f.metricsFile, "metrics-file", "",
		"after a successful backup, write Prometheus metrics to this file (VIEWLINE_METRICS_FILE)")
	command.Flags().StringVar(&f.idempotencyKey, "idempotency-key", "",
		"make no backup if LOCATION has an intact one with this key (VIEWLINE_IDEMPOTENCY_KEY)")
	command.Flags().BoolVar(&f.pruneWhenFull, "prune-when-full", false,
		"if the volume is full, prune by --keep-full and --keep-within, and try again (VIEWLINE_PRUNE_WHEN_FULL)")
	f.keep.addFlags(command.Flags())
	command.AddCommand(a.backupListCommand(), a.backupVerifyCommand(), a.backupPruneCommand())
	return command
}

// openLocation returns the backup store for a LOCATION argument.
func (a *app) openLocation(argument string) (backup.Store, error) {
	switch {
	case strings.HasPrefix(argument, bucket.Scheme):
		warn := func(err error, delay time.Duration) {
			fmt.Fprintf(a.Err, "warning: retrying in %v: %q\n", delay.Round(time.Millisecond), err)
		}
		return bucket.Open(argument, bucket.Options{Insecure: a.Insecure, Retrying: warn, Transport: a.ObjectStore})
	case regexp.MustCompile(urlPattern).MatchString(argument):
		return nil, cli.Usagef("%q is not a directory or %sBUCKET/PREFIX; to use a directory of that name, prefix it with ./", argument, bucket.Scheme)
	case argument == "":
		return nil, cli.Usagef("the location is empty: pass a directory or %sBUCKET/PREFIX", bucket.Scheme)
	default:
		return backup.NewDirectory(argument), nil
	}
}

func (a *app) backup(ctx context.Context, store backup.Store, f backupFlags) (err error) {
	defer func() { err = cli.Interrupted(ctx, err, "the existing backups are intact") }()
	c, err := a.Dial(ctx)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, c.Close()) }()
	if err := a.CheckShardsServe(ctx, c, clerk.Range{}); err != nil {
		return err
	}
	result, repeated, err := a.save(ctx, c, store, f)
	if diskspace.IsNoSpace(err) && f.pruneWhenFull && a.makeRoom(ctx, store, f.keep) {
		result, repeated, err = a.save(ctx, c, store, f)
	}
	if diskspace.IsNoSpace(err) {
		return cli.WithHint(err, spaceHint(ctx, store))
	}
	if err != nil {
		return err
	}
	a.warnIfAhead(*result)
	if repeated {
		fmt.Fprintf(a.Err, "warning: making no new backup, because one has the idempotency key %q\n", f.idempotencyKey)
	}
	if !repeated || time.Since(result.Time) < repeatReportAge {
		if err := a.publishMetrics(ctx, c, result, f); err != nil {
			return err
		}
	}
	if a.Output == "json" {
		return a.WriteJSON(result)
	}
	_, err = fmt.Fprintf(a.Out, "saved the state as of %s, timestamp %d: %d keys, %s\n",
		formatTime(result.Time), result.Timestamp, result.Objects, cli.FormatBytes(result.Bytes))
	return err
}

// makeRoom prunes a full location, and reports whether that has removed a backup. Without it, one failed prune would
// stop a job forever that prunes only after a successful backup.
func (a *app) makeRoom(ctx context.Context, store backup.Store, keep retention) bool {
	pruned, err := a.prune(ctx, store, keep)
	if err == nil {
		fmt.Fprintf(a.Err, "warning: the volume is full; pruned %d backups\n", len(pruned.Removed))
		err = problemsOf(pruned)
	}
	if err != nil {
		fmt.Fprintf(a.Err, "warning: pruning the full volume: %v\n", err)
	}
	return pruned != nil && len(pruned.Removed) > 0
}

// save makes a backup, or returns that of an earlier attempt.
func (a *app) save(
	ctx context.Context, c *clerk.Clerk, store backup.Store, f backupFlags,
) (result *backup.Backup, repeated bool, err error) {
	progress := a.Progress()
	defer progress.Clear()
	options := backup.Options{
		Incremental: f.incremental, Rate: int64(f.rate * megabyte), IdempotencyKey: f.idempotencyKey,
		Repeated: func() { repeated = true },
	}
	options.CleanupFailed = func(err error) {
		progress.Clear()
		fmt.Fprintf(a.Err, "warning: %v\n", err)
	}
	options.Layout = a.layoutForBackup(ctx)
	options.BrokenChain = func(err error) {
		why := "the last one cannot be restored"
		if errors.Is(err, backup.ErrRolledBack) {
			why = "the cluster may lack writes that the last one has"
		} else if errors.Is(err, backup.ErrSuspect) {
			why = "the last one is not reliable"
		}
		fmt.Fprintf(a.Err, "warning: making a full backup, because %s: %v\n", why, err)
	}
	options.Progress = func(p backup.Progress) {
		where := "catching up with recent changes"
		if p.Name != "" {
			where = "at " + a.KeyFormat.Display(p.Name)
		}
		progress.Show("%d keys, %s; %s", p.Objects, cli.FormatBytes(p.Bytes), where)
	}
	if !f.hasRate {
		detector := operator.NewIdleDetector(ctx, route.Of(c), a.DialOptions...)
		defer func() { _ = detector.Close() }() // it fails only for a closed connection
		options.Rate, options.IsIdle = busyRate, detector.IsIdle
	}
	result, err = backup.Run(ctx, c, store, options)
	return result, repeated, err
}

func (a *app) publishMetrics(ctx context.Context, c *clerk.Clerk, result *backup.Backup, f backupFlags) error {
	if err := a.reportBackup(ctx); err != nil {
		fmt.Fprintf(a.Err, "warning: the backup succeeded, but the cluster's metrics may not show it: %v\n", err)
	}
	if f.metricsFile == "" {
		return nil
	}
	err := a.checkMetricsFile(f) // the backup may have created the file
	if err == nil {
		err = backup.WriteMetrics(f.metricsFile, c.Cluster(), result)
	}
	if err != nil {
		return fmt.Errorf("the backup succeeded, but --metrics-file could not be written: %w", err)
	}
	return nil
}

// checkMetricsFile refuses a --metrics-file that belongs to the backups.
func (a *app) checkMetricsFile(f backupFlags) error {
	if f.metricsFile == "" {
		return nil
	}
	inputs := append(backup.PathsIn(f.location), a.IdentityFiles()...)
	return a.RefuseOverwrite("--metrics-file", f.metricsFile, inputs...)
}

// reportTimeout is the longest time by which a hung node delays the end of a backup.
const reportTimeout = 5 * time.Second

// reportBackup tells the cluster that a backup has succeeded.
func (a *app) reportBackup(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, reportTimeout)
	defer cancel()
	groups, err := a.Groups(ctx)
	if err != nil {
		return err
	}
	return operator.ReportBackup(ctx, groups[0], a.DialOptions...)
}

func formatTime(t time.Time) string { return t.UTC().Format(backup.TimeLayout) }

// errBackupAge means that the newest backup is older than --max-age.
var errBackupAge = cli.NewError(cli.ExitVerification, "the newest backup is too old", "")

func (a *app) backupListCommand() *cobra.Command {
	var maxAge time.Duration
	command := &cobra.Command{
		Use: "list LOCATION", Short: "List the backups in a location",
		Long: `List the backups in LOCATION, oldest first. An incremental backup depends on all earlier backups
back to the last full one. With --max-age, the command fails if the newest backup is older than
that, or if a backup that it depends on is missing, truncated or by a release before 1.4.0.

` + locationHelp,
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, arguments []string) error {
			if maxAge < 0 {
				return cli.Usagef("invalid --max-age %v: must be positive", maxAge)
			}
			store, err := a.openLocation(arguments[0])
			if err != nil {
				return err
			}
			return cli.Interrupted(cmd.Context(), a.listBackups(cmd.Context(), store, maxAge), cli.NoHint)
		},
	}
	command.Flags().DurationVar(&maxAge, "max-age", 0, "exit with code 8 unless the newest backup is complete and at most this old (VIEWLINE_MAX_AGE)")
	return command
}

func (a *app) listBackups(ctx context.Context, store backup.Store, maxAge time.Duration) error {
	manifest, err := backup.ReadManifest(ctx, store)
	if err != nil {
		return err
	}
	if a.Output == "json" {
		err = a.WriteJSON(manifest)
	} else {
		err = a.writeBackups(manifest.Backups)
	}
	if err != nil {
		return err
	}
	chain, err := manifest.Until(math.MaxUint64)
	if err == nil {
		err = cmp.Or(backup.CheckListed(ctx, store, chain), backup.CheckReliable(chain))
	}
	age := time.Since(manifest.Backups[len(manifest.Backups)-1].Time)
	switch {
	case maxAge == 0 && errors.Is(err, backup.ErrDamaged):
		fmt.Fprintf(a.Err, "warning: the newest backup cannot be restored: %v\n", err)
	case maxAge == 0:
		a.warnOfSuspect(chain)
	case err != nil:
		return err
	case age > maxAge:
		return fmt.Errorf("%w: its age is %v, and --max-age is %v", errBackupAge, age.Round(time.Second), maxAge)
	}
	return nil
}

func (a *app) writeBackups(backups []backup.Backup) error {
	rows := make([][]any, len(backups))
	for i, b := range backups {
		rows[i] = []any{formatTime(b.Time), strconv.FormatUint(uint64(b.Timestamp), 10), backupKind(b), b.Objects, cli.FormatBytes(b.Bytes)}
	}
	return a.WriteTable([]string{"time", "timestamp", "kind", "objects", "size"}, rows)
}

func backupKind(b backup.Backup) string {
	if b.Incremental {
		return "incremental"
	}
	return "full"
}

func (a *app) backupVerifyCommand() *cobra.Command {
	return &cobra.Command{
		Use: "verify LOCATION", Short: "Verify the checksums of all backups in a location",
		Long: `Read all backups in LOCATION, and report each file that is missing, truncated, corrupt or written by
a newer release. No cluster is needed. Backups by releases before 1.4.0 can lack keys: the command
fails if the newest backup depends on one, and warns of older ones.

` +
			locationHelp,
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, arguments []string) error {
			store, err := a.openLocation(arguments[0])
			if err != nil {
				return err
			}
			files, bytes, progress := 0, int64(0), a.Progress()
			manifest, damage, err := backup.Verify(cmd.Context(), store, func(file backup.File) {
				files, bytes = files+1, bytes+file.Bytes
				progress.Show("%d files, %s", files, cli.FormatBytes(bytes))
			})
			progress.Clear()
			if manifest != nil {
				damage = append(damage, a.verifyReliable(manifest))
			}
			if err = errors.Join(append(damage, err)...); err != nil {
				return cli.Interrupted(cmd.Context(), err, cli.NoHint)
			}
			if a.Output == "json" {
				return a.WriteJSON(map[string]any{"backups": len(manifest.Backups), "files": files, "bytes": bytes})
			}
			_, err = fmt.Fprintf(a.Out, "%d backups, %d files, %s: all checksums match\n", len(manifest.Backups), files, cli.FormatBytes(bytes))
			return err
		},
	}
}
