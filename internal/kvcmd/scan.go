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
		Use: "scan PREFIX", GroupID: "use", Short: "List the objects whose names begin with a prefix",
		Long: `List the objects whose names begin with a prefix, in the order of their names, all at one snapshot that holds everything
acknowledged before. The prefix "" is that of all objects. It is no error if there is none.

` + snapshotHelp + `

With -o json the objects are as those of viewline get, and with --keys-only they have only their names.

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
					for object, err := range s.Scan(ctx, prefix, options) {
						if err != nil {
							return err
						}
						oids, values = append(oids, object.OID), append(values, clerk.Value{Present: true, Bytes: object.Value})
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
	command.Flags().IntVar(&options.Limit, "limit", 0, "list at most so many objects; 0: all")
	command.Flags().BoolVar(&options.Reverse, "reverse", false, "begin with the last name")
	command.Flags().BoolVar(&options.KeysOnly, "keys-only", false, "list the names without the values")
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
