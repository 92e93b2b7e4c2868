package kvcmd

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/cli"
	"github.com/viewline/viewline/txn"
)

func (a *app) watchCommand() *cobra.Command {
	var keys []string
	var from uint64
	command := &cobra.Command{
		Use: "watch [PREFIX...]", GroupID: "use", Short: "Print what changes, as it changes",
		Long: `Print each change of the objects whose names begin with a prefix, in the order of all transactions, until it is interrupted:
the name and the new value, (deleted) or (expired). The prefix "" is that of all objects. --timeout limits only connecting.
While the watch cannot advance, a warning on standard error gives the reason every 10 seconds.

After an interrupt, the exit code 130, the last line says with which --from to go on without a gap. --from also takes the timestamp
of a transaction, which viewline put -o json writes, or of a program's Snapshot.Timestamp. How long shards know what has changed
says history in docs/CONFIGURATION.md; the exit code is 3 if they do not any more.

With -o json each change is one line. Its object has the fields of viewline get, and timestamp and mark, which are texts. mark
is for --from.`,
		Example: `  viewline watch job/
  viewline watch --key config --key limits
  viewline watch job/ -o json | jq -r 'select(.present) | .oid'

  # list what there is, and then what changes, without a gap:
  now=$(viewline put list/begun yes -o json | jq -r .timestamp)
  viewline scan job/ --at $now && viewline watch job/ --from $now`,
		Args: func(_ *cobra.Command, arguments []string) error {
			if len(arguments)+len(keys) == 0 {
				return cli.Usagef("nothing to watch: give a prefix, \"\" for all objects, or --key OID")
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, arguments []string) error {
			defer a.CancelOnClosedOutput(cmd)()
			var ranges []clerk.Range
			for _, argument := range arguments {
				prefix, err := a.KeyFormat.ParsePrefix(argument)
				if err != nil {
					return err
				}
				ranges = append(ranges, prefix)
			}
			oids, err := a.KeyFormat.ParseKeys(keys...)
			if err != nil {
				return err
			}
			for _, key := range oids {
				if err := txn.CheckOID(key); err != nil {
					return err
				}
				ranges = append(ranges, clerk.Key(key))
			}
			return a.watch(cmd.Context(), txn.Timestamp(from), ranges)
		},
	}
	command.Flags().StringArrayVar(&keys, "key", nil, "watch this object; may be given several times")
	command.Flags().Uint64Var(&from, "from", 0, "begin with what has changed after this timestamp; 0: now")
	return command
}

// watchStallWarning is how long a watch may make no progress before the command warns.
const watchStallWarning = 10 * time.Second

// watchCursor is how far the command has come.
type watchCursor struct {
	resumeFrom txn.Timestamp
	printed    txn.ChangePosition
}

func (a *app) watch(ctx context.Context, from txn.Timestamp, ranges []clerk.Range) (err error) {
	at := watchCursor{resumeFrom: from}
	defer func() {
		hint := cli.NoHint
		if at.resumeFrom > 0 {
			hint = fmt.Sprintf("to go on from here: --from %d", at.resumeFrom)
		}
		err = cli.Interrupted(ctx, err, hint)
	}()
	c, err := a.Dial(ctx)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, c.Close()) }()
	return a.followChanges(ctx, c, &at, ranges)
}

// followChanges prints changes until an error. It warns of a stall and resumes.
func (a *app) followChanges(ctx context.Context, c *clerk.Clerk, at *watchCursor, ranges []clerk.Range) error {
	for {
		var stalled *clerk.WatchStalledError
		if err := a.printChanges(ctx, c, at, ranges); ctx.Err() != nil || !errors.As(err, &stalled) {
			return err
		}
		at.resumeFrom = stalled.Mark
		fmt.Fprintf(a.Err, "warning: no progress for %v, still watching: %s\n", watchStallWarning, stalled.Reason)
	}
}

// printChanges runs one watch, until its error. It skips what was printed before a stall in the middle of a transaction.
func (a *app) printChanges(ctx context.Context, c *clerk.Clerk, at *watchCursor, ranges []clerk.Range) error {
	for event, err := range c.Watch(ctx, at.resumeFrom, clerk.WatchOptions{Marks: true, StallTimeout: watchStallWarning}, ranges...) {
		position := txn.ChangePosition{TS: event.Timestamp, Expired: event.Expired, OID: event.OID}
		if err == nil && position.Compare(at.printed) > 0 {
			at.printed, err = position, a.writeEvent(&event)
		}
		if err != nil {
			return err
		}
		at.resumeFrom = event.Mark
	}
	return nil
}

// jsonEvent is a change in JSON output. The timestamps are texts, because many programs round numbers of that size.
type jsonEvent struct {
	jsonEntry
	Expired   bool          `json:"expired,omitempty"`
	Timestamp txn.Timestamp `json:"timestamp,string"`
	Mark      txn.Timestamp `json:"mark,string"`
}

// writeEvent writes a change as one line.
func (a *app) writeEvent(event *clerk.Event) error {
	if a.Output == "json" {
		encoder := json.NewEncoder(a.Out)
		encoder.SetEscapeHTML(false)
		return encoder.Encode(jsonEvent{a.entry(event.OID, event.Value), event.Expired, event.Timestamp, event.Mark})
	}
	shown := fmt.Sprintf("%q", event.Bytes)
	switch {
	case event.Expired:
		shown = "(expired)"
	case !event.Present:
		shown = "(deleted)"
	}
	_, err := fmt.Fprintf(a.Out, "%s  %s\n", a.KeyFormat.Display(event.OID), shown)
	return err
}
