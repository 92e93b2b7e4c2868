package kvcmd

import (
	"errors"

	"github.com/spf13/cobra"

	"github.com/viewline/viewline/clerk"
)

func (a *app) deleteCommand() *cobra.Command {
	return &cobra.Command{
		Use: "delete OID...", GroupID: "use", Short: "Delete objects, all or none",
		Long: `Delete objects in one transaction. It is no error if one of them is not there. Nothing is written to standard output,
but with -o json: {"committed": true, "timestamp": "...", "objects": [{"oid": ...}, ...]}.`,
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
