package kvcmd

import (
	"cmp"
	"context"
	"fmt"
	"math"

	"github.com/spf13/cobra"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cmd/viewline/internal/cli"
)

const scanHelp = `List the keys that start with PREFIX and their values, in key order, from one snapshot that includes
every previously acknowledged write. Without a prefix, it lists all keys. An empty result is not an
error.

--start and --end select a range, in which --start is the lower key also with --reverse. With
--delimiter, a subfolder is listed once instead of its keys; in JSON it has "folder": true. The range
then applies to the subfolder's name.

If more keys follow the --limit, standard error has the flags for the next page: --page for the
position, and --at for the same snapshot. Keep the other arguments, except --age. With --versions and
-o json, they are the fields next and timestamp.

A long list is printed as it arrives, so the first column of its table may widen. What a slow reader
has not taken waits in $TMPDIR, and does not count against --timeout. After an error, the list may be
incomplete; its JSON is then invalid.

` + snapshotHelp + `

` + versionsHelp + `

With -o json, the entries have the same fields as in viewline get; with --keys-only, only the key.
With --count, the result is {"count": N}.

` + keyFormatHelp

func (a *app) scanCommand() *cobra.Command {
	var count, versions bool
	var selected *selectionFlags
	var prefix string
	var from *snapshotFlags
	command := &cobra.Command{
		Use: "scan [PREFIX]", Short: "List the keys with a prefix, and their values",
		Long: scanHelp,
		Example: `  viewline scan user/
  viewline scan user/ --limit 10 --reverse     # the last ten
  viewline scan --start user/a --end user/n    # a range
  viewline scan files/ --delimiter /           # one level of a hierarchy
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
			keys, err := selected.parse(a.KeyFormat, prefix)
			var found int
			switch {
			case err != nil:
			case count && versions:
				err = cli.Usagef("--count cannot be used with --versions")
			case count:
				found, err = a.writeCount(cmd.Context(), from, keys)
			default:
				found, err = a.writeScan(cmd.Context(), from, keys, versions)
			}
			if err == nil && found == 0 {
				a.HintIfEscaped(prefix)
			}
			return err
		},
	}
	from = a.addSnapshotFlags(command)
	selected = addSelectionFlags(command)
	addVersionsFlag(command, &versions)
	command.Flags().BoolVar(&count, "count", false, "print only the number of keys, up to --limit")
	command.Flags().StringVar(&prefix, "prefix", "", "the same as the argument PREFIX")
	cli.AllowEmpty(command.Flags(), "prefix", "all keys")
	cli.CommandLineOnly(command.Flags(), "count", "prefix")
	return command
}

// writeScan prints the keys in a range, and returns their number. --timeout limits only the reading.
func (a *app) writeScan(ctx context.Context, from *snapshotFlags, keys selection, versions bool) (int, error) {
	out := cli.NewSpooledWriter(ctx, a.Out)
	list := a.newListWriter(out, keys.options.KeysOnly)
	list.withVersions = versions
	err := a.inSnapshot(ctx, from, func(ctx context.Context, s *clerk.Snapshot) error {
		return addPage(ctx, list, s, keys)
	})
	if err == nil {
		err = list.finish()
	} else if list.printed > 0 {
		err = fmt.Errorf("the output is incomplete: %w", out.Explain(err))
	}
	if err = cmp.Or(err, out.Close()); err == nil && list.nextPage != "" && (!versions || !list.isJSON) {
		action := "pass"
		if from.changed("age") {
			action = "replace --age with"
		}
		fmt.Fprintf(a.Err, "more keys follow; for the next page, %s --page=%s --at=%d\n",
			action, list.nextPage, uint64(list.timestamp))
	}
	return list.printed, cli.Interrupted(ctx, err, cli.NoHint)
}

// addPage adds the selected keys to a list. It reads one more than the limit, to learn whether another page follows.
func addPage(ctx context.Context, list *listWriter, s *clerk.Snapshot, keys selection) error {
	limit := keys.options.Limit
	if limit > 0 && limit < math.MaxInt {
		keys.options.Limit++
	}
	if list.withVersions && list.keysOnly { // KeysOnly would omit the versions too
		keys.options.KeysOnly, keys.options.ChangedSince = false, math.MaxUint64
	}
	list.timestamp = s.Timestamp()
	count, last := 0, ""
	for object, err := range keys.objects(ctx, s) {
		if err != nil {
			return err
		}
		if count == limit && limit > 0 {
			list.nextPage = pageAfter(last)
			break
		}
		entry := entryOf(object)
		entry.isFolder = keys.folder.Subfolder(object.OID) != ""
		if err := list.add(entry); err != nil {
			return err
		}
		count, last = count+1, object.OID
	}
	return nil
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
func (a *app) writeCount(ctx context.Context, from *snapshotFlags, keys selection) (int, error) {
	count := 0
	err := a.inSnapshot(ctx, from, func(ctx context.Context, s *clerk.Snapshot) (err error) {
		if keys.options.Limit == 0 && keys.folder.Delimiter == "" {
			count, err = s.Count(ctx, keys.within)
			return err
		}
		keys.options.KeysOnly = true
		for _, err = range keys.objects(ctx, s) {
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
