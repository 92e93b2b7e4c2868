package kvcmd

import (
	"errors"

	"github.com/spf13/cobra"

	"github.com/viewline/viewline/clerk"
)

func (a *app) deleteCommand() *cobra.Command {
	return &cobra.Command{
		Use: "delete KEY...", GroupID: "use", Short: "Delete keys atomically",
		Long: `Delete keys in one transaction. Deleting a key that does not exist is not an error.

The command prints nothing, except with -o json:
  {"committed": true, "timestamp": "...", "objects": [{"oid": ...}, ...]}`,
		Args: cobra.MinimumNArgs(1),
		RunE: func(cmd *cobra.Command, arguments []string) error {
			oids, err := a.KeyFormat.ParseKeys(arguments...)
			if err != nil {
				return err
			}
			return a.commitWrites(cmd.Context(), func(t *clerk.Txn) error {
				var err error
				for _, oid := range oids {
					err = errors.Join(err, t.Delete(oid))
				}
				return err
			}, oids...)
		},
	}
}
