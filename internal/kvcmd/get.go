package kvcmd

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"unicode"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/cli"
)

func (a *app) getCommand() *cobra.Command {
	var latest, raw bool
	var from *snapshotFlags
	command := &cobra.Command{
		Use: "get OID...", GroupID: "use", Short: "Read objects, all at one snapshot",
		Long: `Read objects, all at one snapshot that holds everything acknowledged before. An object that is not there makes the
exit code 7.

One object's value is written as it was stored, and a text that does not end with a newline gets one. --raw adds
nothing, whatever the value is. Several objects are written as a table.

` + snapshotHelp + `

With -o json each object has the fields oid, present and, when it is there, value_base64: the bytes of its value.
Where they are UTF-8 text, value has that text too. An oid that is not UTF-8 is in oid_base64 in place of oid.

` + keyFormatHelp,
		Example: `  viewline get alice
  viewline get alice bob -o json
  viewline get alice --age 5s                 # from the nearest replica
  viewline get picture --raw >picture.png     # what "viewline put picture - <picture.png" stored
  viewline get picture -o json | jq -r '.[0].value_base64' | base64 -d >picture.png`,
		Args: cobra.MinimumNArgs(1),
		RunE: func(cmd *cobra.Command, arguments []string) error {
			oids, err := a.KeyFormat.ParseKeys(arguments...)
			if err != nil {
				return err
			}
			if latest && len(oids) > 1 {
				return cli.Usagef("--latest reads one object")
			}
			past := from.changed("at") || from.changed("age")
			if latest && past {
				return cli.Usagef("--latest reads the newest value, and --at or --age an older one: choose one of them")
			}
			if err := from.validate(); err != nil {
				return err
			}
			if raw && (len(oids) > 1 || a.Output == "json") {
				return cli.Usagef("--raw writes one object's value and nothing else: several need -o json, without --raw")
			}
			return a.WithClerk(cmd.Context(), func(ctx context.Context, c *clerk.Clerk) error {
				values, err := []clerk.Value(nil), error(nil)
				if past {
					err = from.view(ctx, c, func(s *clerk.Snapshot) (err error) {
						values, err = s.GetMulti(ctx, oids...)
						return err
					})
				} else {
					values, err = readKeys(ctx, c, oids, latest)
				}
				if err != nil {
					return err
				}
				return errors.Join(a.writeValues(oids, values, raw), a.checkFound(oids, values))
			})
		},
	}
	command.Flags().BoolVar(&latest, "latest", false, "read the newest value from the shard's primary alone, without a snapshot (linearizable for this one object)")
	from = addSnapshotFlags(command)
	command.Flags().BoolVar(&raw, "raw", false, "write the value's bytes and nothing else, no newline either")
	return command
}

func readKeys(ctx context.Context, c *clerk.Clerk, oids []string, latest bool) ([]clerk.Value, error) {
	if !latest {
		return c.GetMulti(ctx, oids...)
	}
	value, err := c.GetLatest(ctx, oids[0])
	if errors.Is(err, clerk.ErrNotFound) {
		return []clerk.Value{{}}, nil
	}
	return []clerk.Value{{Present: true, Bytes: value}}, err
}

// writeValues writes the value of a single object without any decoration, so that it can be used directly.
func (a *app) writeValues(oids []string, values []clerk.Value, raw bool) error {
	if a.Output == "json" || len(oids) > 1 {
		return a.writeEntries(oids, values)
	}
	if !values[0].Present {
		return nil
	}
	value := values[0].Bytes
	if !raw && !bytes.HasSuffix(value, []byte("\n")) && (isText(value) || cli.IsTerminal(a.Out)) {
		value = append(slices.Clip(value), '\n')
	}
	_, err := a.Out.Write(value)
	return err
}

// isText reports whether a value is text, to which a newline may be added: UTF-8 without control characters other
// than tabs and line ends.
func isText(value []byte) bool {
	return utf8.Valid(value) && !bytes.ContainsFunc(value, func(r rune) bool {
		return unicode.IsControl(r) && !unicode.IsSpace(r)
	})
}

func (a *app) checkFound(oids []string, values []clerk.Value) error {
	for i, value := range values {
		if !value.Present {
			return fmt.Errorf("%w: %s", clerk.ErrNotFound, a.KeyFormat.Quote(oids[i]))
		}
	}
	return nil
}
