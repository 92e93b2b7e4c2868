package kvcmd

import (
	"strconv"

	"github.com/spf13/cobra"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/cli"
)

func (a *app) addCommand() *cobra.Command {
	return &cobra.Command{
		Use: "add OID NUMBER", GroupID: "use", Short: "Add to the number that an object holds",
		Long: `Add a whole number to the one that an object holds as text, from -2^63 to 2^63-1. An object that is not there counts as 0. Any number of clients
can add to one object at the same time. Nothing is written to standard output, but with -o json:
{"committed": true, "timestamp": "...", "objects": [{"oid": ...}]}.`,
		Example: `  viewline add visitors 1
  viewline add -- stock -3                    # -- goes before a number that begins with -`,
		Args: cobra.ExactArgs(2),
		RunE: func(cmd *cobra.Command, arguments []string) error {
			oids, err := a.KeyFormat.ParseKeys(arguments[0])
			if err != nil {
				return err
			}
			n, err := strconv.ParseInt(arguments[1], 10, 64)
			if err != nil {
				return cli.Usagef("%.100q is no whole number from -2^63 to 2^63-1", arguments[1])
			}
			return a.commitWrites(cmd.Context(), func(t *clerk.Txn) error { return t.Add(oids[0], n) }, oids...)
		},
	}
}
