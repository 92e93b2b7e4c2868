package kvcmd

import (
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cmd/viewline/internal/cli"
	"github.com/viewline/viewline/txn"
)

func (a *app) putCommand() *cobra.Command {
	var ttl time.Duration
	var condition *conditionFlags
	var guard Guard
	command := &cobra.Command{
		Use: "put KEY VALUE|-", Short: "Set the value of a key",
		Long: `Set the value of a key, overwriting any previous value. If VALUE is -, the value is all of standard
input, including a trailing newline.

` + conditionHelp + `

The command prints nothing, except with -o json:
  {"committed": true, "timestamp": "...", "objects": [{"oid": ...}]}
The timestamp is the key's new version, and can be passed to --at and --from of other commands.`,
		Example: `  viewline put alice 100
  viewline put alice 70 --if-value 100        # compare-and-set
  viewline put -- flags -v                    # use -- before text that starts with -
  viewline put lease/7 me --for 10s           # expires after 10 seconds
  viewline put picture - <picture.png
  viewline get picture --raw >picture.png     # read it back`,
		Args: cobra.ExactArgs(2),
		RunE: func(cmd *cobra.Command, arguments []string) error {
			a.WarnOfIgnoredVariables(cmd.Flags())
			oids, err := a.KeyFormat.ParseKeys(arguments[0])
			if err != nil {
				return err
			}
			value := []byte(arguments[1])
			if arguments[1] == "-" {
				a.PromptStdin("the value")
				value, err = awaitInput(cmd.Context(), a.readValue)
				if err != nil {
					return err
				}
			}
			return a.commitWrites(cmd.Context(), condition, guard, func(t *clerk.Txn) error {
				if cmd.Flags().Changed("for") {
					return t.PutFor(oids[0], value, ttl)
				}
				return t.Put(oids[0], value)
			}, oids...)
		},
	}
	condition = a.addConditionFlags(command)
	guard.AddFlag(command)
	command.Flags().DurationVar(&ttl, "for", 0, "time to live (TTL) of the key (default: no expiry)")
	cli.CommandLineOnly(command.Flags(), "for")
	cli.Alias(command.Flags(), "for", "ttl")
	return command
}

// readValue reads a value from standard input, and stops as soon as it exceeds the size limit.
func (a *app) readValue() ([]byte, error) {
	value, err := io.ReadAll(io.LimitReader(a.In, txn.ValueBytesMax+1))
	switch {
	case err != nil:
		return nil, cli.Usagef("standard input: %w", err)
	case len(value) > txn.ValueBytesMax:
		return nil, fmt.Errorf("%w: standard input exceeds the maximum value size of %d bytes", txn.ErrLimit, txn.ValueBytesMax)
	}
	return value, nil
}
