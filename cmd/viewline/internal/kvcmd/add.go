package kvcmd

import (
	"strconv"

	"github.com/spf13/cobra"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cmd/viewline/internal/cli"
)

func (a *app) addCommand() *cobra.Command {
	return &cobra.Command{
		Use: "add KEY NUMBER", Short: "Atomically add to the integer value of a key",
		Long: `Atomically add NUMBER to the value of a key, which must be a decimal integer from -2^63 to 2^63-1. A
missing key counts as 0. Any number of clients can add to the same key concurrently.

The command prints nothing, except with -o json:
  {"committed": true, "timestamp": "...", "objects": [{"oid": ...}]}`,
		Example: `  viewline add visitors 1
  viewline add stock -3`,
		Args: cobra.ExactArgs(2),
		RunE: func(cmd *cobra.Command, arguments []string) error {
			oids, err := a.KeyFormat.ParseKeys(arguments[0])
			if err != nil {
				return err
			}
			n, err := strconv.ParseInt(arguments[1], 10, 64)
			if err != nil {
				return cli.Usagef("%.100q is not an integer from -2^63 to 2^63-1", arguments[1])
			}
			return a.commitWrites(cmd.Context(), func(t *clerk.Txn) error { return t.Add(oids[0], n) }, oids...)
		},
	}
}
