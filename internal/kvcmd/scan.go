package kvcmd

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/cli"
)

func (a *app) scanCommand() *cobra.Command {
	var options clerk.ScanOptions
	var from *snapshotFlags
	command := &cobra.Command{
		Use: "scan PREFIX", GroupID: "use", Short: "List the keys with a prefix, and their values",
		Long: `List the keys that start with PREFIX and their values, in key order, from one snapshot that includes
every previously acknowledged write. The prefix "" matches all keys. An empty result is not an
error.

` + snapshotHelp + `

With -o json, the entries have the same fields as in viewline get; with --keys-only, only the key.

` + keyFormatHelp,
		Example: `  viewline scan user/
  viewline scan user/ --limit 10 --reverse     # the last ten
  viewline scan user/ --age 5s                 # from the nearest replicas
  viewline scan --key-format text '("order")'  # tuples whose first element is "order"
  viewline scan "" --keys-only --key-format text -o json | jq -r '.[].oid'`,
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, arguments []string) error {
			if err := from.validate(); err != nil {
				return err
			}
			prefix, err := a.KeyFormat.ParsePrefix(arguments[0])
			if err != nil {
				return err
			}
			return a.WithClerk(cmd.Context(), func(ctx context.Context, c *clerk.Clerk) error {
				oids, values := []string{}, []clerk.Value{}
				err := from.view(ctx, c, func(s *clerk.Snapshot) error {
					for entry, err := range s.Scan(ctx, prefix, options) {
						if err != nil {
							return err
						}
						oids, values = append(oids, entry.OID), append(values, clerk.Value{Present: true, Bytes: entry.Value})
					}
					return nil
				})
				switch {
				case err != nil:
					return err
				case options.KeysOnly:
					return a.writeKeys(oids)
				default:
					return a.writeEntries(oids, values)
				}
			})
		},
	}
	from = addSnapshotFlags(command)
	command.Flags().IntVar(&options.Limit, "limit", 0, "maximum number of keys to list (0: no limit) (VIEWLINE_LIMIT)")
	command.Flags().BoolVar(&options.Reverse, "reverse", false, "list in descending key order")
	command.Flags().BoolVar(&options.KeysOnly, "keys-only", false, "list keys without their values")
	return command
}

func (a *app) writeKeys(oids []string) error {
	if a.Output == "json" {
		names := make([]cli.JSONKey, len(oids))
		for i, oid := range oids {
			names[i] = a.KeyFormat.JSON(oid)
		}
		return a.WriteJSON(names)
	}
	rows := make([][]any, len(oids))
	for i, oid := range oids {
		rows[i] = []any{a.KeyFormat.Display(oid)}
	}
	return a.WriteTable([]string{"oid"}, rows)
}
