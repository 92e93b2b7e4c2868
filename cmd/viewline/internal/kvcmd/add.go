package kvcmd

import (
	"strconv"

	"github.com/spf13/cobra"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cmd/viewline/internal/cli"
	"github.com/viewline/viewline/internal/parts/script"
	"github.com/viewline/viewline/txn"
)

func (a *app) addCommand() *cobra.Command {
	var lower, upper string
	var condition *conditionFlags
	var guard Guard
	command := &cobra.Command{
		Use: "add KEY NUMBER", Short: "Atomically add to the integer value of a key",
		Long: `Atomically add NUMBER to the value of a key, which must be a decimal integer from -2^63 to 2^63-1. A
missing key counts as 0. Any number of clients can add to the same key concurrently.

If the sum would be below --lower or above --upper, nothing is added, and the exit code is 3.

The command prints nothing, except with -o json:
  {"committed": true, "timestamp": "...", "objects": [{"oid": ...}]}`,
		Example: `  viewline add visitors 1
  viewline add stock -3 --lower 0`,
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
			bounds, err := script.ParseBounds(lower, upper)
			if err != nil {
				return cli.Usage(err)
			}
			write := func(t *clerk.Txn) error { return add(t, oids[0], n, bounds) }
			return a.commitWrites(cmd.Context(), condition, guard, write, oids...)
		},
	}
	condition = a.addConditionFlags(command)
	guard.AddFlag(command)
	command.Flags().StringVar(&lower, "lower", script.NoBound, "the lowest sum that is allowed; - is no bound")
	command.Flags().StringVar(&upper, "upper", script.NoBound, "the highest sum that is allowed; - is no bound")
	cli.CommandLineOnly(command.Flags(), "lower", "upper")
	return command
}

// add adds to a key, within bounds unless they are nil.
func add(t *clerk.Txn, oid string, n int64, bounds *txn.Bounds) error {
	if bounds == nil {
		return t.Add(oid, n)
	}
	return t.AddBounded(oid, n, bounds.Lower, bounds.Upper)
}
