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
	"github.com/viewline/viewline/cmd/viewline/internal/cli"
	"github.com/viewline/viewline/txn"
)

const getHelp = `Read keys from one snapshot that includes every previously acknowledged write. The exit code is 7 if
a key does not exist.

A single value is printed as stored, except that a newline is appended to text that lacks one. --raw
never appends anything. Several keys are printed as a table.

` + snapshotHelp + `

` + versionsHelp + `

With -o json, each entry has the fields oid (the key), present and, if the key exists, value_base64.
A value that is valid UTF-8 is also in value. A key that is not valid UTF-8 is in oid_base64 instead
of oid. A key that expires has expires (a timestamp) and expires_at (RFC 3339), except with --latest.

` + keyFormatHelp

func (a *app) getCommand() *cobra.Command {
	var latest, raw, versions bool
	var from *snapshotFlags
	command := &cobra.Command{
		Use: "get KEY...", Short: "Read keys from one snapshot",
		Long: getHelp,
		Example: `  viewline get alice
  viewline get alice bob -o json
  viewline get alice --age 5s                 # from the nearest replica
  viewline get picture --raw >picture.png     # what "viewline put picture - <picture.png" stored
  viewline get picture -o json | jq -r '.[0].value_base64' | base64 -d >picture.png`,
		Args: cobra.MinimumNArgs(1),
		RunE: func(cmd *cobra.Command, arguments []string) error {
			a.WarnOfIgnoredVariables(cmd.Flags())
			oids, err := a.KeyFormat.ParseKeys(arguments...)
			if err != nil {
				return err
			}
			if latest && len(oids) > 1 {
				return cli.Usagef("--latest accepts only one key")
			}
			historical := from.changed("at") || from.changed("age")
			if latest && historical {
				return cli.Usagef("--latest cannot be used with --at or --age")
			}
			if err := from.validate(); err != nil {
				return err
			}
			if raw && (len(oids) > 1 || a.Output == "json") {
				return cli.Usagef("--raw prints a single value: it cannot be used with several keys or with -o json")
			}
			if versions && (raw || latest) {
				return cli.Usagef("--versions cannot be used with --raw or --latest")
			}
			return a.WithClerk(cmd.Context(), func(ctx context.Context, c *clerk.Clerk) error {
				entries, timestamp, err := readKeys(ctx, c, oids, from, latest)
				switch {
				case err != nil:
					return err
				case versions || a.Output == "json" || len(oids) > 1:
					err = a.writeEntries(entries, versions, timestamp)
				default:
					err = a.writeValue(entries[0].value, raw)
				}
				return errors.Join(err, a.checkFound(entries))
			})
		},
	}
	command.Flags().BoolVar(&latest, "latest", false, "read one key from its shard's primary without a snapshot (linearizable)")
	from = a.addSnapshotFlags(command)
	addVersionsFlag(command, &versions)
	command.Flags().BoolVar(&raw, "raw", false, "print only the bytes of the value, without a trailing newline")
	return command
}

// readKeys returns the entries of keys in the same order, and their timestamp. With latest, it returns only a value.
func readKeys(
	ctx context.Context, c *clerk.Clerk, oids []string, from *snapshotFlags, latest bool,
) (entries []listEntry, timestamp txn.Timestamp, _ error) {
	if latest {
		value, err := c.GetLatest(ctx, oids[0])
		if errors.Is(err, clerk.ErrNotFound) {
			return entriesOf(oids, nil), 0, nil
		}
		return []listEntry{entryOf(clerk.Object{OID: oids[0], Value: value})}, 0, err
	}
	for {
		err := from.view(ctx, c, func(s *clerk.Snapshot) error {
			found, err := s.Objects(ctx, oids...)
			entries, timestamp = entriesOf(oids, found), s.Timestamp()
			return err
		})
		// Only a current snapshot can be replaced by a newer one.
		if !errors.Is(err, clerk.ErrSnapshotTooOld) || from.changed("at") || from.changed("age") || ctx.Err() != nil {
			return entries, timestamp, err
		}
	}
}

// writeValue prints a value bare, so that scripts can use it directly.
func (a *app) writeValue(found clerk.Value, raw bool) error {
	if !found.Present {
		return nil
	}
	value := found.Bytes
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

func (a *app) checkFound(entries []listEntry) error {
	for _, entry := range entries {
		if !entry.value.Present {
			a.HintIfEscaped(entry.oid)
			return fmt.Errorf("%w: %s", clerk.ErrNotFound, a.KeyFormat.Quote(entry.oid))
		}
	}
	return nil
}
