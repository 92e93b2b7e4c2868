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
	"github.com/viewline/viewline/cmd/viewline/internal/cli"
	"github.com/viewline/viewline/internal/backup"
	"github.com/viewline/viewline/internal/operator"
	"github.com/viewline/viewline/txn"
)

// parseRestorePoint parses --at. A time maps to the last timestamp of its millisecond, and "" to the largest timestamp.
func parseRestorePoint(text string) (txn.Timestamp, error) {
	if text == "" {
		return math.MaxUint64, nil
	}
	if number, err := strconv.ParseUint(text, 10, 64); err == nil {
		return txn.Timestamp(number), nil
	}
	at, err := time.Parse(time.RFC3339Nano, text)
	if err != nil || at.UnixMilli() < 0 {
		return 0, cli.Usagef("invalid --at %q: must be a time such as 2027-01-31T12:00:00Z, or a timestamp", text)
	}
	return txn.TimestampAt(uint64(at.UnixMilli())+1) - 1, nil
}

// withRestoreClerk calls use with a clerk that may write to a cluster that is being restored.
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
		Use: "restore LOCATION", Short: "Restore a backup into a new cluster",
		Long: `Restore the newest backup, or the newest at or before --at, into a new cluster, and verify the
result. The cluster may have any number of shards, any backend and any placement. It must have been
created for a restore, and all of its nodes must be running:

  viewline start --for-restore --dir NEW      # one node; cluster.Open can open it afterwards
  viewline init --for-restore CLUSTER.toml    # any other cluster

The cluster rejects other clients until all data is written and verified. If the restore is
interrupted, rerun it; it starts from the beginning. Keys that have expired since the backup are not
restored. Afterwards, new timestamps are greater than those in the backup, and older snapshots and
watch positions are rejected.

` + locationHelp + `

--timeout applies to connecting, and to notifying all nodes at the end.`,
		Example: `  viewline restore /mnt/backups
  viewline restore /mnt/backups --at 2027-01-31T12:00:00Z`,
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, arguments []string) error {
			until, err := parseRestorePoint(at)
			if err != nil {
				return err
			}
			store, err := a.openLocation(arguments[0])
			if err != nil {
				return err
			}
			err = a.restore(cmd.Context(), store, until)
			return cli.Interrupted(cmd.Context(), err, "the cluster is not serving yet; rerun the command to restart the restore")
		},
	}
	command.Flags().StringVar(&at, "at", "", "restore the newest backup at or before this time or timestamp (default: the newest) (VIEWLINE_AT)")
	return command
}

func (a *app) restore(ctx context.Context, store backup.Store, at txn.Timestamp) error {
	bounded, cancel := a.WithTimeout(ctx)
	defer cancel()
	groups, err := a.Groups(bounded)
	if err != nil {
		return err
	}
	pending, err := operator.AwaitRestoring(bounded, func() []operator.Replica {
		return operator.Survey(bounded, groups, a.DialOptions...)
	})
	if err != nil {
		return err
	}
	var result *backup.Restored
	if pending {
		progress := a.Progress()
		options := backup.RestoreOptions{ResetHistory: a.historyReset(groups), Progress: func(p backup.RestoreProgress) {
			verb := "verified"
			if p.Writing {
				verb = "written"
			}
			progress.Show("%d of %d files %s", p.Files, p.Of, verb)
		}}
		options.Suspect = a.suspectWarning("this restore uses",
			"if the original cluster still exists, restore a new full backup of it instead")
		err = a.withRestoreClerk(ctx, func(c *clerk.Clerk) (err error) {
			result, err = backup.Restore(ctx, c, store, at, options)
			return err
		})
		progress.Clear()
		if err != nil {
			return err
		}
	}
	finishing, cancel := a.WithTimeout(ctx)
	defer cancel()
	if err := operator.EndRestore(finishing, groups[0].Cluster, groups, a.DialOptions...); err != nil {
		return err
	}
	return a.writeRestored(result)
}

// resetTimeout bounds each reset of the history, which may have to wait for a failover.
const resetTimeout = time.Minute

// historyReset returns RestoreOptions.ResetHistory. If the nodes run an older release that cannot reset its history,
// the function warns and succeeds.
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

// writeRestored prints the result. It is nil if the data was already restored and some nodes only had to be notified.
func (a *app) writeRestored(result *backup.Restored) error {
	switch {
	case a.Output == "json" && result == nil:
		return a.WriteJSON(struct{}{})
	case a.Output == "json":
		return a.WriteJSON(result)
	case result == nil:
		_, err := fmt.Fprintln(a.Out, "the data was already restored; all nodes are now serving")
		return err
	default:
		_, err := fmt.Fprintf(a.Out, "restored the state as of %s, timestamp %d: %d keys; the cluster is serving\n", formatTime(result.Time), result.Timestamp, result.Objects)
		return err
	}
}
