package main

import (
	"bytes"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/txn"
)

// JSONKey is an oid in JSON output. A raw oid that is not valid UTF-8 is in OIDBase64 instead.
type JSONKey struct {
	OID       string `json:"oid,omitempty"`
	OIDBase64 []byte `json:"oid_base64,omitempty"`
}

func (f KeyFormat) JSON(oid string) JSONKey {
	if f == TextKeys {
		return JSONKey{OID: f.Display(oid)}
	}
	if utf8.ValidString(oid) {
		return JSONKey{OID: oid}
	}
	return JSONKey{OIDBase64: []byte(oid)}
}

// jsonEntry is an object in JSON output. ValueBase64 is always set, so that scripts can read all values in the same
// way.
type jsonEntry struct {
	JSONKey
	Present     bool    `json:"present"`
	Value       *string `json:"value,omitempty"`
	ValueBase64 *string `json:"value_base64,omitempty"`
}

func (f KeyFormat) object(oid string, value clerk.Value) jsonEntry {
	o := jsonEntry{JSONKey: f.JSON(oid), Present: value.Present}
	if !value.Present {
		return o
	}
	encoded := base64.StdEncoding.EncodeToString(value.Bytes)
	o.ValueBase64 = &encoded
	if utf8.Valid(value.Bytes) {
		text := string(value.Bytes)
		o.Value = &text
	}
	return o
}

// quoteIfNeeded formats an oid as in a script: without quotes where possible, otherwise quoted, so that no oid can disturb a
// table or a terminal.
func quoteIfNeeded(oid string) string {
	if quoted := strconv.Quote(oid); len(quoted) != len(oid)+2 || strings.ContainsAny(oid, " #`") {
		return quoted
	}
	return oid
}

func (a *App) getCommand() *cobra.Command {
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
				return Usagef("--latest reads one object")
			}
			past := from.changed("at") || from.changed("age")
			if latest && past {
				return Usagef("--latest reads the newest value, and --at or --age an older one: choose one of them")
			}
			if err := from.validate(); err != nil {
				return err
			}
			if raw && (len(oids) > 1 || a.Output == "json") {
				return Usagef("--raw writes one object's value and nothing else: several need -o json, without --raw")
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
func (a *App) writeValues(oids []string, values []clerk.Value, raw bool) error {
	if a.Output == "json" || len(oids) > 1 {
		return a.writeEntries(oids, values)
	}
	if !values[0].Present {
		return nil
	}
	value := values[0].Bytes
	if !raw && !bytes.HasSuffix(value, []byte("\n")) && (isText(value) || IsTerminal(a.Out)) {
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

func (a *App) writeEntries(oids []string, values []clerk.Value) error {
	if a.Output == "json" {
		objects := make([]jsonEntry, len(oids))
		for i, value := range values {
			objects[i] = a.KeyFormat.object(oids[i], value)
		}
		return a.WriteJSON(objects)
	}
	rows := make([][]any, len(oids))
	for i, value := range values {
		shown := "(not found)"
		if value.Present {
			shown = fmt.Sprintf("%q", value.Bytes)
		}
		rows[i] = []any{a.KeyFormat.Display(oids[i]), shown}
	}
	return a.WriteTable([]string{"oid", "value"}, rows)
}

func (a *App) checkFound(oids []string, values []clerk.Value) error {
	for i, value := range values {
		if !value.Present {
			return fmt.Errorf("%w: %s", clerk.ErrNotFound, a.KeyFormat.Quote(oids[i]))
		}
	}
	return nil
}

// commitWrites runs a transaction that changes some objects, and reports it in JSON output. In text output, only the exit code does so.
func (a *App) commitWrites(ctx context.Context, change func(*clerk.Txn) error, oids ...string) error {
	return a.WithClerk(ctx, func(ctx context.Context, c *clerk.Clerk) error {
		committed, err := clerk.Do(ctx, c, func(t *clerk.Txn) (*clerk.Txn, error) { return t, change(t) })
		if err != nil {
			return err
		}
		return a.writeCommitted(committed.Timestamp(), oids)
	})
}

func (a *App) writeCommitted(timestamp txn.Timestamp, oids []string) error {
	if a.Output != "json" {
		return nil
	}
	names := make([]JSONKey, len(oids))
	for i, oid := range oids {
		names[i] = a.KeyFormat.JSON(oid)
	}
	return committedOutputError(a.WriteJSON(struct {
		Committed bool          `json:"committed"`
		Timestamp txn.Timestamp `json:"timestamp,string"`
		Objects   []JSONKey     `json:"objects"`
	}{true, timestamp, names}))
}

// committedOutputError is the error when a result could not be written after its transaction had committed. Running the command
// again would repeat the transaction.
func committedOutputError(err error) error {
	if err != nil {
		return fmt.Errorf("it is committed, and its result cannot be written: %w", err)
	}
	return nil
}

func (a *App) putCommand() *cobra.Command {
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

func (a *App) addCommand() *cobra.Command {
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
				return Usagef("%.100q is no whole number from -2^63 to 2^63-1", arguments[1])
			}
			return a.commitWrites(cmd.Context(), func(t *clerk.Txn) error { return t.Add(oids[0], n) }, oids...)
		},
	}
}

// readValue reads standard input, but stops when the value is too long.
func (a *App) readValue() ([]byte, error) {
	value, err := io.ReadAll(io.LimitReader(a.In, txn.ValueBytesMax+1))
	switch {
	case err != nil:
		return nil, Usagef("standard input: %w", err)
	case len(value) > txn.ValueBytesMax:
		return nil, fmt.Errorf("%w: standard input has more than the %d bytes of a value", txn.ErrLimit, txn.ValueBytesMax)
	}
	return value, nil
}

func (a *App) deleteCommand() *cobra.Command {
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
