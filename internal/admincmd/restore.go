package admincmd

import (
	"context"
	"errors"
	"fmt"
	"math"
	"strconv"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/backup"
	"github.com/viewline/viewline/internal/cli"
	"github.com/viewline/viewline/internal/operator"
	"github.com/viewline/viewline/txn"
)

// parseRestorePoint returns the last timestamp of a time, or the timestamp itself.
func parseRestorePoint(text string) (txn.Timestamp, error) {
	if text == "" {
		return math.MaxUint64, nil
	}
	if number, err := strconv.ParseUint(text, 10, 64); err == nil {
		return txn.Timestamp(number), nil
	}
	at, err := time.Parse(time.RFC3339Nano, text)
	if err != nil || at.UnixMilli() < 0 {
		return 0, cli.Usagef("--at is %q, need a time such as 2027-01-31T12:00:00Z, or a timestamp", text)
	}
	return txn.TimestampAt(uint64(at.UnixMilli())+1) - 1, nil
}

// withRestoreClerk connects a clerk that may write into a cluster which is being restored.
func (a *app) withRestoreClerk(ctx context.Context, use func(*clerk.Clerk) error) (err error) {
	a.Restoring = true
	c, err := a.Dial(ctx)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, c.Close()) }()
	return use(c)
}

func (a *app) restoreCommand() *cobra.Command {
	var at string
	command := &cobra.Command{
		Use: "restore PLACE", GroupID: "run", Short: "Write a backup into a new cluster",
		Long: `Write the newest backup into a new cluster, or the newest one at or before --at, and compare. The cluster may have any number of shards,
any backend and any placement. It must be set up for this, and all of its nodes must run:

  viewline start --for-restore --dir NEW      # one node; cluster.Open can open it afterwards
  viewline init --for-restore CLUSTER.toml    # any other cluster

Such a cluster serves nobody else until everything is written and compared. If the command is cut short, run it again: it starts afresh.
Keys that have expired since the backup are not restored. Afterwards timestamps are above those of the backup, and older snapshots and
watch positions are refused.

` + locationHelp + `

--timeout is for connecting, and for telling all nodes at the end.`,
		Example: `  viewline restore /mnt/backups
  viewline restore /mnt/backups --at 2027-01-31T12:00:00Z`,
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, places []string) error {
			until, err := parseRestorePoint(at)
			if err != nil {
				return err
			}
			store, err := a.openLocation(places[0])
			if err != nil {
				return err
			}
			err = a.restore(cmd.Context(), store, until)
			return cli.Interrupted(cmd.Context(), err, "the cluster serves nobody yet; run it again to start afresh")
		},
	}
	command.Flags().StringVar(&at, "at", "", "restore the newest backup at or before this time or timestamp; default: the newest (VIEWLINE_AT)")
	return command
}

func (a *app) restore(ctx context.Context, store backup.Store, at txn.Timestamp) error {
	limited, cancel := a.WithTimeout(ctx)
	defer cancel()
	groups, err := a.Groups(limited)
	if err != nil {
		return err
	}
	may, err := operator.Restoring(operator.Ask(limited, groups, a.DialOptions...))
	if err != nil {
		return err
	}
	var done *backup.Restored
	if may {
		shown := a.Progress()
		options := backup.RestoreOptions{ResetHistory: a.historyReset(groups), Progress: func(p backup.RestoreProgress) {
			what := "verified"
			if p.Writing {
				what = "written"
			}
			shown.Show("%d of %d files %s", p.Files, p.Of, what)
		}}
		err = a.withRestoreClerk(ctx, func(c *clerk.Clerk) (err error) {
			done, err = backup.Restore(ctx, c, store, at, options)
			return err
		})
		shown.Clear()
		if err != nil {
			return err
		}
	}
	telling, cancel := a.WithTimeout(ctx)
	defer cancel()
	if err := operator.EndRestore(telling, groups[0].Cluster, groups, a.DialOptions...); err != nil {
		return err
	}
	return a.writeRestored(done)
}

// resetTimeout bounds each reset of the history, which may have to wait for a failover.
const resetTimeout = time.Minute

// historyReset returns RestoreOptions.ResetHistory. Nodes of older releases are restored without it, and with a warning.
func (a *app) historyReset(groups []operator.Group) func(context.Context, txn.Timestamp) error {
	var warn sync.Once
	return func(ctx context.Context, floor txn.Timestamp) error {
		ctx, cancel := context.WithTimeout(ctx, resetTimeout)
		defer cancel()
		err := operator.ResetHistory(ctx, groups, uint64(floor), a.DialOptions...)
		if !errors.Is(err, operator.ErrNoReset) {
			return err
		}
		warn.Do(func() { fmt.Fprintf(a.Err, "warning: %v; do not resume watches from before the restore\n", err) })
		return nil
	}
}

// writeRestored says what was restored; nothing, if only some nodes had to be told that the restore has ended.
func (a *app) writeRestored(done *backup.Restored) error {
	switch {
	case a.Output == "json" && done == nil:
		return a.WriteJSON(struct{}{})
	case a.Output == "json":
		return a.WriteJSON(done)
	case done == nil:
		_, err := fmt.Fprintln(a.Out, "everything was restored before; now all nodes serve")
		return err
	default:
		_, err := fmt.Fprintf(a.Out, "restored the state of %s, timestamp %d: %d objects; the cluster serves\n", formatTime(done.Time), done.Timestamp, done.Objects)
		return err
	}
}
