package kvcmd

import (
	"cmp"
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cmd/viewline/internal/cli"
)

func (a *app) scanCommand() *cobra.Command {
	var options clerk.ScanOptions
	var count bool
	var prefix string
	var from *snapshotFlags
	command := &cobra.Command{
		Use: "scan [PREFIX]", Short: "List the keys with a prefix, and their values",
		SuggestFor: []string{"ls", "list", "keys", "range"},
		Long: `List the keys that start with PREFIX and their values, in key order, from one snapshot that includes
every previously acknowledged write. Without a prefix, it lists all keys. An empty result is not an
error.

A long list is printed as it arrives, so the first column of its table may widen. What a slow reader
has not taken waits in $TMPDIR, and does not count against --timeout. After an error, the list may be
incomplete; its JSON is then invalid.

` + snapshotHelp + `

With -o json, the entries have the same fields as in viewline get; with --keys-only, only the key.
With --count, the result is {"count": N}.

` + keyFormatHelp,
		Example: `  viewline scan user/
  viewline scan user/ --limit 10 --reverse     # the last ten
  viewline scan user/ --age 5s                 # from the nearest replicas
  viewline scan --key-format text '("order")'  # tuples whose first element is "order"
  viewline scan --keys-only --key-format text -o json | jq -r '.[].oid'`,
		Args: cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, arguments []string) error {
			a.WarnOfIgnoredVariables(cmd.Flags())
			if err := from.validate(); err != nil {
				return err
			}
			if len(arguments) > 0 {
				if cmd.Flags().Changed("prefix") {
					return cli.Usagef("pass the prefix either as an argument or with --prefix")
				}
				prefix = arguments[0]
			}
			within, err := a.KeyFormat.ParsePrefix(prefix)
			if err != nil {
				return err
			}
			write := a.writeScan
			if count {
				write = a.writeCount
			}
			found, err := write(cmd.Context(), from, within, options)
			if err == nil && found == 0 {
				a.HintIfEscaped(prefix)
			}
			return err
		},
	}
	from = a.addSnapshotFlags(command)
	command.Flags().IntVar(&options.Limit, "limit", 0, "maximum number of keys to list (0: no limit)")
	command.Flags().BoolVar(&options.Reverse, "reverse", false, "list in descending key order")
	command.Flags().BoolVar(&options.KeysOnly, "keys-only", false, "list keys without their values")
	command.Flags().BoolVar(&count, "count", false, "print only the number of keys, up to --limit")
	command.Flags().StringVar(&prefix, "prefix", "", "the same as the argument PREFIX")
	cli.CommandLineOnly(command.Flags(), "limit", "reverse", "keys-only", "count", "prefix")
	return command
}

// writeScan prints the keys in a range, and returns their number. --timeout limits only the reading.
func (a *app) writeScan(
	ctx context.Context, from *snapshotFlags, within clerk.Range, options clerk.ScanOptions,
) (int, error) {
	out := cli.NewSpooledWriter(ctx, a.Out)
	list := a.newListWriter(out, options.KeysOnly)
	err := a.inSnapshot(ctx, from, func(ctx context.Context, s *clerk.Snapshot) error {
		for object, err := range s.Scan(ctx, within, options) {
			if err == nil {
				err = list.add(listEntry{object.OID, clerk.Value{Present: true, Bytes: object.Value}, object.Expires})
			}
			if err != nil {
				return err
			}
		}
		return nil
	})
	if err == nil {
		err = list.finish()
	} else if list.printed > 0 {
		err = fmt.Errorf("the output is incomplete: %w", out.Explain(err))
	}
	return list.printed, cli.Interrupted(ctx, cmp.Or(err, out.Close()), cli.NoHint)
}

// inSnapshot connects, and calls read with the selected snapshot.
func (a *app) inSnapshot(
	ctx context.Context, from *snapshotFlags, read func(context.Context, *clerk.Snapshot) error,
) error {
	return a.WithClerk(ctx, func(ctx context.Context, c *clerk.Clerk) error {
		return from.view(ctx, c, func(s *clerk.Snapshot) error { return read(ctx, s) })
	})
}

// writeCount prints and returns the number of keys in a range.
func (a *app) writeCount(
	ctx context.Context, from *snapshotFlags, within clerk.Range, options clerk.ScanOptions,
) (int, error) {
	count := 0
	err := a.inSnapshot(ctx, from, func(ctx context.Context, s *clerk.Snapshot) (err error) {
		if options.Limit == 0 {
			count, err = s.Count(ctx, within)
			return err
		}
		for _, err = range s.Scan(ctx, within, clerk.ScanOptions{KeysOnly: true, Limit: options.Limit}) {
			count++
		}
		return err
	})
	if err != nil {
		return 0, err
	}
	if a.Output == "json" {
		return count, a.WriteJSON(map[string]int{"count": count})
	}
	_, err = fmt.Fprintln(a.Out, count)
	return count, err
}
