package main

import (
	"context"
	"errors"
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/backup"
	"github.com/viewline/viewline/internal/backup/bucket"
	"github.com/viewline/viewline/txn"
)

// placeHelp is the part of a command's help about where backups are.
const placeHelp = `PLACE is a directory, or s3://BUCKET/PREFIX for an object store that speaks the protocol of Amazon S3. Of that the usual variables
say more: AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY, AWS_REGION, AWS_ENDPOINT_URL, AWS_CA_BUNDLE; or the address itself:
s3://BUCKET/PREFIX?endpoint=https://HOST:PORT&region=NAME.`

// megabyte is the unit of --rate.
const megabyte = 1e6

func (a *app) backupCommand() *cobra.Command {
	var incremental bool
	var rate float64
	command := &cobra.Command{
		Use: "backup PLACE", GroupID: "run", Short: "Save all objects of a cluster, as of one timestamp, while it serves",
		Long: `Save all objects of a cluster as of one timestamp, while it serves, however long it takes. With --incremental save only what has
changed since the last backup in the same place. If the command is cut short, the place has the backups that it had before.

` + placeHelp + `

--timeout is for connecting, and for the first answer of the shards.`,
		Example: `  viewline backup /mnt/backups
  viewline backup /mnt/backups --incremental
  viewline backup verify /mnt/backups`,
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, places []string) error {
			if rate != 0 && !(rate*megabyte >= backup.RateMin && rate <= math.MaxInt64/megabyte) {
				return usagef("--rate is %v, need %v or more, or 0 for no limit", rate, backup.RateMin/megabyte)
			}
			store, err := a.place(places[0])
			if err != nil {
				return err
			}
			return a.backup(cmd.Context(), store, backup.Options{Incremental: incremental, Rate: int64(rate * megabyte)})
		},
	}
	command.Flags().BoolVar(&incremental, "incremental", false, "save only what has changed since the last backup there (VIEWLINE_INCREMENTAL)")
	command.Flags().Float64Var(&rate, "rate", 12, "read at most so many MB in a second, each object counted with 1000 bytes more; 0: no limit (VIEWLINE_RATE)")
	command.AddCommand(a.backupListCommand(), a.backupVerifyCommand())
	return command
}

// place returns the store of an argument.
func (a *app) place(argument string) (backup.Store, error) {
	switch {
	case strings.HasPrefix(argument, bucket.Scheme):
		return bucket.Open(argument, a.insecure)
	case argument == "":
		return nil, usagef("the place is empty: need a directory, or %sBUCKET/PREFIX", bucket.Scheme)
	default:
		return backup.NewDirectory(argument), nil
	}
}

func (a *app) backup(ctx context.Context, store backup.Store, options backup.Options) (err error) {
	defer func() { err = interrupted(ctx, err, "the place has the backups that it had before") }()
	c, err := a.dial(ctx)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, c.Close()) }()
	if err := a.served(ctx, c); err != nil {
		return err
	}
	shown := a.progress()
	options.Program = buildVersion().Version
	options.Progress = func(p backup.Progress) {
		where := "what has changed meanwhile"
		if p.Name != "" {
			where = "at " + a.keyFormat.word(p.Name)
		}
		shown.show("%d objects, %s; %s", p.Objects, size(p.Bytes), where)
	}
	done, err := backup.Run(ctx, c, store, options)
	shown.clear()
	if err != nil {
		return err
	}
	if a.output == "json" {
		return a.json(done)
	}
	_, err = fmt.Fprintf(a.out, "saved the state of %s, timestamp %d: %d objects, %s\n", moment(done.Time), done.Timestamp, done.Objects, size(done.Bytes))
	return err
}

// served returns an error if the shards do not answer within --timeout. A backup itself waits for one that fails meanwhile.
func (a *app) served(ctx context.Context, c *clerk.Clerk) error {
	limited, cancel := a.limited(ctx)
	defer cancel()
	return c.ViewAgo(limited, time.Second, func(s *clerk.Snapshot) error { // one of now would refuse transactions that are under way
		for _, err := range s.Scan(limited, clerk.Range{}, clerk.ScanOptions{KeysOnly: true, Limit: 1}) {
			return err
		}
		return nil
	})
}

func moment(t time.Time) string { return t.UTC().Format("2006-01-02T15:04:05.000Z07:00") }

func (a *app) backupListCommand() *cobra.Command {
	return &cobra.Command{
		Use: "list PLACE", Short: "List the backups in a place",
		Long: "List the backups in a place, oldest first. An incremental one needs those before it, back to a full one.\n\n" + placeHelp,
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, places []string) error {
			store, err := a.place(places[0])
			if err != nil {
				return err
			}
			manifest, err := backup.ReadManifest(cmd.Context(), store)
			if err != nil {
				return interrupted(cmd.Context(), err, nothingElse)
			}
			if a.output == "json" {
				return a.json(manifest)
			}
			rows := make([][]any, len(manifest.Backups))
			for i, b := range manifest.Backups {
				rows[i] = []any{moment(b.Time), strconv.FormatUint(uint64(b.Timestamp), 10), kindOf(b), b.Objects, size(b.Bytes)}
			}
			return a.table([]string{"time", "timestamp", "kind", "objects", "size"}, rows)
		},
	}
}

func kindOf(b backup.Backup) string {
	if b.Incremental {
		return "incremental"
	}
	return "full"
}

func (a *app) backupVerifyCommand() *cobra.Command {
	return &cobra.Command{
		Use: "verify PLACE", Short: "Read all backups in a place, and compare their checksums",
		Long: "Read all backups in a place, and name each file that is missing, truncated, altered or of a newer release. This needs no cluster.\n\n" +
			placeHelp,
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, places []string) error {
			store, err := a.place(places[0])
			if err != nil {
				return err
			}
			files, bytes, shown := 0, int64(0), a.progress()
			manifest, wrong, err := backup.Verify(cmd.Context(), store, func(file backup.File) {
				files, bytes = files+1, bytes+file.Bytes
				shown.show("%d files, %s", files, size(bytes))
			})
			shown.clear()
			if err = errors.Join(append(wrong, err)...); err != nil {
				return interrupted(cmd.Context(), err, nothingElse)
			}
			if a.output == "json" {
				return a.json(map[string]any{"backups": len(manifest.Backups), "files": files, "bytes": bytes})
			}
			_, err = fmt.Fprintf(a.out, "%d backups, %d files, %s: all as they were written\n", len(manifest.Backups), files, size(bytes))
			return err
		},
	}
}

// parseMoment returns the last timestamp of a time, or the timestamp itself.
func parseMoment(text string) (txn.Timestamp, error) {
	if text == "" {
		return math.MaxUint64, nil
	}
	if number, err := strconv.ParseUint(text, 10, 64); err == nil {
		return txn.Timestamp(number), nil
	}
	at, err := time.Parse(time.RFC3339Nano, text)
	if err != nil || at.UnixMilli() < 0 {
		return 0, usagef("--at is %q, need a time such as 2027-01-31T12:00:00Z, or a timestamp", text)
	}
	return txn.TimestampAt(uint64(at.UnixMilli())+1) - 1, nil
}

// restoring connects a clerk that may write into a cluster which is being restored.
func (a *app) restoring(ctx context.Context, use func(*clerk.Clerk) error) (err error) {
	a.restores = true
	c, err := a.dial(ctx)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, c.Close()) }()
	return use(c)
}
