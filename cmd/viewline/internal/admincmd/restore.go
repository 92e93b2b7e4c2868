package admincmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cmd/viewline/internal/cli"
	"github.com/viewline/viewline/internal/admin/backup"
	"github.com/viewline/viewline/internal/admin/operator"
	"github.com/viewline/viewline/internal/admin/operator/storelayout"
	"github.com/viewline/viewline/internal/base/text/keytext"
	"github.com/viewline/viewline/internal/node/datadir"
	"github.com/viewline/viewline/internal/node/provision"
	"github.com/viewline/viewline/internal/node/server"
	"github.com/viewline/viewline/txn"
)

// parseRestorePoint parses --at. It maps "" to the largest timestamp.
func parseRestorePoint(text string) (cli.Moment, error) {
	if text == "" {
		return cli.Moment{Timestamp: math.MaxUint64}, nil
	}
	return cli.ParseMoment("at", text)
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

const restoreHelp = `Restore the newest backup, or the newest at or before --at, and verify the result. The target may
have any number of shards, any backend and any placement. If it differs from the original, the
command warns, and prints the flags that reproduce that.

With --into, the command creates a single-node store in that directory, which viewline start or
cluster.Open can then run. The store gets the layout that the backup records, unless flags change
it. Otherwise the command writes to a cluster that was created for a restore, all of whose nodes
must be running:

  viewline start --for-restore --dir NEW      # one node
  viewline init --for-restore CLUSTER.toml    # manual placement

The target rejects other clients until all data is written and verified. If the restore is
interrupted, rerun it; it starts from the beginning. Keys that have expired since the backup are not
restored. Afterwards, new timestamps are greater than those in the backup, and older snapshots and
watch positions are rejected.

` + locationHelp + `

--timeout applies to connecting, and to notifying all nodes at the end.`

func (a *app) restoreCommand() *cobra.Command {
	var at, directory string
	var layout provision.StoreLayout
	var allowsSuspect bool
	command := &cobra.Command{
		Use: "restore LOCATION", Short: "Restore a backup into a new store or cluster",
		Long: restoreHelp,
		Example: `  viewline restore /mnt/backups --into restored
  viewline restore /mnt/backups --at 2027-01-31T12:00:00Z`,
		Args: cobra.ExactArgs(1),
	}
	flags := command.Flags()
	flags.StringVar(&at, "at", "", "restore the newest backup at or before this time or timestamp (default: the newest) (VIEWLINE_AT)")
	flags.StringVar(&directory, "into", "", "create a single-node store in this directory, and restore into that")
	cli.CommandLineOnly(flags, "into")
	addAllowSuspect(flags, &allowsSuspect)
	cli.CommandLineOnly(flags, allowSuspectFlag)
	creating := append(addInheritedLayoutFlags(flags, &layout), "into")
	command.RunE = func(cmd *cobra.Command, arguments []string) error {
		if i := slices.IndexFunc(creating, flags.Changed); i >= 0 && directory == "" {
			return cli.Usagef("--%s needs a directory: pass --into DIRECTORY", creating[i])
		}
		until, err := parseRestorePoint(at)
		if err != nil {
			return err
		}
		store, err := a.openLocation(arguments[0])
		if err != nil {
			return err
		}
		var result *restored
		ctx, state := cmd.Context(), "the cluster is serving"
		a.warnOfBackupsAhead(ctx, store, until)
		restore := func(ctx context.Context) (err error) {
			result, err = a.restore(ctx, store, until.Timestamp, allowsSuspect)
			return suggestEarlierBackup(ctx, store, until.Timestamp, err)
		}
		if directory == "" {
			err = restore(ctx)
		} else {
			state = "a node can now start with --dir " + keytext.ShellQuote(directory)
			readChain := func() ([]backup.Backup, error) {
				chain, err := backup.ReadChain(ctx, store, until.Timestamp)
				return chain, cmp.Or(err, refuseSuspect(chain, allowsSuspect))
			}
			err = a.withStoreForRestore(ctx, directory, layout, readChain, restore)
		}
		if errors.Is(err, backup.ErrNone) {
			return cli.WithHint(err, "check the location")
		} else if err != nil {
			return cli.Interrupted(ctx, err, "the cluster is not serving yet; rerun the command to restart the restore")
		}
		if until.IsTime && result != nil {
			fmt.Fprintf(a.Err, "note: the time of the backup is %s\n", cli.FormatAge(time.Since(result.Time)))
		}
		return a.writeRestored(result, state)
	}
	return command
}

// withStoreForRestore runs a store without a port while it calls restore. If that fails, the directory stays marked, so
// that no node takes it for an empty one and founds a cluster.
func (a *app) withStoreForRestore(
	ctx context.Context, directory string, flags provision.StoreLayout, readChain func() ([]backup.Backup, error),
	restore func(context.Context) error,
) error {
	if _, err := a.layoutOfNewStore(flags, nil); err != nil {
		return err
	}
	chain, err := readChain()
	if err != nil {
		return errors.Join(err, provision.ReserveForRestore(directory))
	}
	layout, err := a.layoutOfNewStore(flags, chain)
	if err != nil {
		return errors.Join(err, provision.ReserveForRestore(directory))
	}
	const useAnother = "nothing was changed; restore into a new or empty directory"
	if err := layout.CheckRestoreTarget(directory); err != nil {
		return cli.WithHint(err, useAnother)
	}
	if err := datadir.UnmarkRestoring(directory); err != nil { // the new store has marks of its own
		return err
	}
	logger := slog.New(slog.NewTextHandler(a.Err, &slog.HandlerOptions{Level: slog.LevelError}))
	store, err := server.OpenStore(ctx, server.StoreOptions{
		Directory: directory, Layout: layout, ForRestore: true, Embedded: true,
		Node: server.WithGoMemoryLimit(server.NodeOptions{Logger: logger, Network: a.Network}),
	})
	if errors.Is(err, operator.ErrNotForRestore) {
		return cli.WithHint(err, useAnother)
	} else if err != nil {
		return err
	}
	a.UseEmbedded(store)
	running, stop := context.WithCancel(ctx)
	ended := make(chan error, 1)
	go func() {
		defer stop()
		ended <- store.Run(running, time.Second)
	}()
	err = restore(running)
	stop()
	if err = errors.Join(<-ended, err); errors.Is(err, txn.ErrDiskFull) {
		return cli.WithHint(err, "enlarge the disk, and run the command again")
	}
	return err
}

// restored is the result of a restore.
type restored struct {
	*backup.Restored
	Layout *storelayout.Layout `json:"layout"`
	// Original is nil unless the backup records it.
	Original *storelayout.Layout `json:"original_layout,omitempty"`
}

// restore returns no result if the data was already restored, and some nodes only had to be notified.
func (a *app) restore(
	ctx context.Context, store backup.Store, at txn.Timestamp, allowsSuspect bool,
) (*restored, error) {
	bounded, cancel := a.WithTimeout(ctx)
	defer cancel()
	groups, err := a.Groups(bounded)
	if err != nil {
		return nil, err
	}
	pending, err := operator.AwaitRestoring(bounded, func() []operator.Replica {
		return operator.Survey(bounded, groups, a.DialOptions...)
	})
	if err != nil {
		return nil, err
	}
	var result *restored
	if pending {
		result = &restored{}
		if result.Layout, err = a.FetchLayout(ctx); err != nil {
			return nil, err
		}
		progress := a.Progress()
		options := backup.RestoreOptions{ResetHistory: a.historyReset(groups), Progress: func(p backup.RestoreProgress) {
			verb := "verified"
			if p.Writing {
				verb = "written"
			}
			progress.Show("%d of %d files %s", p.Files, p.Of, verb)
		}}
		options.Admit = func(chain []backup.Backup) error {
			if err := a.admitChain(chain, allowsSuspect); err != nil {
				return err
			}
			result.Original = backup.LayoutOf(chain)
			a.warnOfOtherLayout(result.Layout, result.Original)
			return nil
		}
		err = a.withRestoreClerk(ctx, func(c *clerk.Clerk) (err error) {
			result.Restored, err = backup.Restore(ctx, c, store, at, options)
			return err
		})
		progress.Clear()
		if err != nil {
			return nil, err
		}
	}
	finishing, cancel := a.WithTimeout(ctx)
	defer cancel()
	return result, operator.EndRestore(finishing, groups[0].Cluster, groups, a.DialOptions...)
}

// resetTimeout bounds each reset of the history, which may have to wait for a failover.
const resetTimeout = time.Minute

// historyReset returns RestoreOptions.ResetHistory.
func (a *app) historyReset(groups []operator.Group) func(context.Context, txn.Timestamp) error {
	return func(ctx context.Context, floor txn.Timestamp) error {
		ctx, cancel := context.WithTimeout(ctx, resetTimeout)
		defer cancel()
		return operator.ResetHistory(ctx, groups, uint64(floor), a.DialOptions...)
	}
}

func (a *app) writeRestored(result *restored, state string) error {
	switch {
	case a.Output == "json" && result == nil:
		return a.WriteJSON(struct{}{})
	case a.Output == "json":
		return a.WriteJSON(result)
	case result == nil:
		_, err := fmt.Fprintln(a.Out, "the data was already restored; all nodes are now serving")
		return err
	default:
		_, err := fmt.Fprintf(a.Out, "restored the state as of %s, timestamp %d: %d keys; %s\nthe store has %v\n",
			formatTime(result.Time), result.Timestamp, result.Objects, state, result.Layout)
		return err
	}
}
