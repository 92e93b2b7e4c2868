package kvcmd

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cmd/viewline/internal/cli"
	"github.com/viewline/viewline/txn"
)

func (a *app) watchCommand() *cobra.Command {
	var keys []string
	var fromText string
	command := &cobra.Command{
		Use: "watch [PREFIX...]", Short: "Stream the changes to keys or prefixes",
		Long: `Print every change to the keys that start with a PREFIX, in commit order, until interrupted. Each
line has the key and its new value, (deleted) or (expired). The prefix "" matches all keys.
--timeout applies only to connecting. While the watch cannot advance, a warning with the reason is
printed to standard error every 10 seconds.

After an interrupt (exit code 130), the last line gives the --from value that resumes without a gap.
--from also accepts a time, the timestamp of a write or of a read with --versions, or a program's
Snapshot.Timestamp. The exit code is 3 if the shards no longer have the changes since then; see
history in docs/reference/CONFIGURATION.md.

With -o json, each change is one line with the fields of viewline get and two strings: timestamp,
the commit timestamp, and mark, the resolved timestamp to pass to --from.`,
		Example: `  viewline watch job/
  viewline watch --key config --key limits
  viewline watch job/ -o json | jq -r 'select(.present) | .oid'

  # list the existing keys, then stream later changes without a gap:
  viewline scan job/ --versions -o json >jobs.json
  viewline watch job/ --from $(jq -r .timestamp jobs.json)`,
		Args: func(_ *cobra.Command, arguments []string) error {
			if len(arguments)+len(keys) == 0 {
				return cli.Usagef("nothing to watch: pass a prefix, \"\" for all keys, or --key KEY")
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, arguments []string) error {
			a.WarnOfIgnoredVariables(cmd.Flags())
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
			if err := txn.CheckWatch(len(ranges)); err != nil {
				return cli.WithHint(err, "watch a common prefix instead, or run several watches")
			}
			from, err := cli.ParseMoment("from", fromText)
			if err != nil {
				return err
			}
			return a.watch(cmd.Context(), from, ranges)
		},
	}
	command.Flags().StringArrayVar(&keys, "key", nil, "watch this key (repeatable)")
	command.Flags().StringVar(&fromText, "from", "0", "start with the changes after this time or timestamp (0: now)")
	cli.CommandLineOnly(command.Flags(), "key", "from")
	return command
}

// watchStallWarning is how long a watch may make no progress before the command warns.
const watchStallWarning = 10 * time.Second

// watchCursor is the position of a watch: where to resume, and the last change printed.
type watchCursor struct {
	resumeFrom txn.Timestamp
	printed    txn.ChangePosition
}

func (a *app) watch(ctx context.Context, from cli.Moment, ranges []clerk.Range) (err error) {
	cursor := watchCursor{resumeFrom: from.Timestamp}
	defer func() {
		hint := cli.NoHint
		if cursor.resumeFrom > 0 {
			hint = fmt.Sprintf("to resume: --from %d", cursor.resumeFrom)
		}
		err = cli.Interrupted(ctx, err, hint)
	}()
	c, err := a.Dial(ctx)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, c.Close()) }()
	if err := a.CheckTime(ctx, c, from); err != nil {
		return err
	}
	return a.followChanges(ctx, c, &cursor, ranges)
}

// followChanges prints changes until an error occurs. After a stall it prints a warning and resumes.
func (a *app) followChanges(ctx context.Context, c *clerk.Clerk, cursor *watchCursor, ranges []clerk.Range) error {
	for {
		var stalled *clerk.WatchStalledError
		if err := a.printChanges(ctx, c, cursor, ranges); ctx.Err() != nil || !errors.As(err, &stalled) {
			return err
		}
		cursor.resumeFrom = stalled.Mark
		fmt.Fprintf(a.Err, "warning: no progress for %v, still watching: %s\n", watchStallWarning, stalled.Reason)
	}
}

// printChanges runs one watch until it fails. After a stall in the middle of a transaction, it skips the changes that
// were already printed.
func (a *app) printChanges(ctx context.Context, c *clerk.Clerk, cursor *watchCursor, ranges []clerk.Range) error {
	for event, err := range c.Watch(ctx, cursor.resumeFrom, clerk.WatchOptions{Marks: true, StallTimeout: watchStallWarning}, ranges...) {
		position := txn.ChangePosition{TS: event.Timestamp, Expired: event.Expired, OID: event.OID}
		if err == nil && position.Compare(cursor.printed) > 0 {
			cursor.printed, err = position, a.writeEvent(&event)
		}
		if err != nil {
			return err
		}
		cursor.resumeFrom = event.Mark
	}
	return nil
}

// jsonEvent is a change in JSON output. Timestamps are strings, because many JSON parsers round integers of that size.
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
