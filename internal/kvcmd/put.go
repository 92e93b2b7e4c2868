package kvcmd

import (
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/cli"
	"github.com/viewline/viewline/txn"
)

func (a *app) putCommand() *cobra.Command {
	var lasts time.Duration
	command := &cobra.Command{
		Use: "put OID VALUE|-", GroupID: "use", Short: "Write one object",
		Long: `Write one object, whatever it held before. The value - stands for standard input, every byte of it, a newline at its
end too. Nothing is written to standard output, but with -o json:
{"committed": true, "timestamp": "...", "objects": [{"oid": ...}]}. The timestamp is for --at and --from of other commands.`,
		Example: `  viewline put alice 100
  viewline put -- alice -100                  # -- goes before a value that begins with -
  viewline put lease/7 me --for 10s           # it is gone after 10 seconds
  viewline put picture - <picture.png
  viewline get picture --raw >picture.png     # and back`,
		Args: cobra.ExactArgs(2),
		RunE: func(cmd *cobra.Command, arguments []string) error {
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
			return a.commitWrites(cmd.Context(), func(t *clerk.Txn) error {
				if cmd.Flags().Changed("for") {
					return t.PutFor(oids[0], value, lasts)
				}
				return t.Put(oids[0], value)
			}, oids...)
		},
	}
	command.Flags().DurationVar(&lasts, "for", 0, "let the object expire so long after it is written; without it, it stays")
	return command
}

// readValue reads standard input, but stops when the value is too long.
func (a *app) readValue() ([]byte, error) {
	value, err := io.ReadAll(io.LimitReader(a.In, txn.ValueBytesMax+1))
	switch {
	case err != nil:
		return nil, cli.Usagef("standard input: %w", err)
	case len(value) > txn.ValueBytesMax:
		return nil, fmt.Errorf("%w: standard input has more than the %d bytes of a value", txn.ErrLimit, txn.ValueBytesMax)
	}
	return value, nil
}
