// Package kvcmd has the commands that read and write keys.
package kvcmd

import (
	"context"
	"encoding/base64"
	"fmt"
	"time"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/cli"
	"github.com/viewline/viewline/txn"
)

// app adds this package's commands to the shared state.
type app struct{ *cli.App }

// Commands returns the commands of this package.
func Commands(shared *cli.App) []*cobra.Command {
	a := &app{shared}
	return []*cobra.Command{
		a.getCommand(),
		a.scanCommand(),
		a.watchCommand(),
		a.putCommand(),
		a.addCommand(),
		a.deleteCommand(),
		a.txnCommand(),
		a.outcomeCommand(),
		a.whereCommand(),
		a.loadCommand(),
		a.verifyCommand(),
	}
}

// jsonEntry is an object in JSON output. ValueBase64 is always set, so that scripts can read all values in the same
// way.
type jsonEntry struct {
	cli.JSONKey
	Present     bool    `json:"present"`
	Value       *string `json:"value,omitempty"`
	ValueBase64 *string `json:"value_base64,omitempty"`
}

func (a *app) entry(oid string, value clerk.Value) jsonEntry {
	o := jsonEntry{JSONKey: a.KeyFormat.JSON(oid), Present: value.Present}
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

func (a *app) writeEntries(oids []string, values []clerk.Value) error {
	if a.Output == "json" {
		objects := make([]jsonEntry, len(oids))
		for i, value := range values {
			objects[i] = a.entry(oids[i], value)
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

// commitWrites runs a transaction that changes some objects, and reports it in JSON output. In text output, only the exit code does so.
func (a *app) commitWrites(ctx context.Context, change func(*clerk.Txn) error, oids ...string) error {
	return a.WithClerk(ctx, func(ctx context.Context, c *clerk.Clerk) error {
		committed, err := clerk.Do(ctx, c, func(t *clerk.Txn) (*clerk.Txn, error) { return t, change(t) })
		if err != nil {
			return err
		}
		return a.writeCommitted(committed.Timestamp(), oids)
	})
}

func (a *app) writeCommitted(timestamp txn.Timestamp, oids []string) error {
	if a.Output != "json" {
		return nil
	}
	names := make([]cli.JSONKey, len(oids))
	for i, oid := range oids {
		names[i] = a.KeyFormat.JSON(oid)
	}
	return committedOutputError(a.WriteJSON(struct {
		Committed bool          `json:"committed"`
		Timestamp txn.Timestamp `json:"timestamp,string"`
		Objects   []cli.JSONKey `json:"objects"`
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

// awaitInput runs a function that cannot be interrupted, such as reading from a terminal, and returns without it when
// ctx ends. The process ends soon after.
func awaitInput[T any](ctx context.Context, do func() (T, error)) (T, error) {
	type answer struct {
		value T
		err   error
	}
	answers := make(chan answer, 1)
	go func() {
		value, err := do()
		answers <- answer{value, err}
	}()
	select {
	case got := <-answers:
		return got.value, got.err
	case <-ctx.Done():
		var none T
		return none, cli.Interrupted(ctx, context.Cause(ctx), cli.NoHint)
	}
}

const keyFormatHelp = `With --key-format text, all commands accept and print keys, prefixes and grants in one form, also with -o json:
  user/7          printable text
  "a b\x00"       any bytes, as a Go string literal
  ("order",12)    a tuple of package keys: "text", b"bytes", 12, 1.5, float32(1.5), true, false, nil, uuid(...), (nested)
Quote them for the shell: viewline get --key-format text '("order",12)'`

// snapshotHelp is the part of a command's help about --at and --age.
const snapshotHelp = `--at reads what was there at an earlier timestamp: that of a transaction, which viewline put -o json writes, or of a
program's Txn.Timestamp or Snapshot.Timestamp. A timestamp is a time in milliseconds since 1970, times 262144.
--age reads what was there a while ago. Any replica of a shard answers that, for about that age after a majority is
lost. Old values are kept for about two minutes; see history in docs/CONFIGURATION.md.`

// snapshotFlags says which snapshot a command reads.
type snapshotFlags struct {
	command *cobra.Command
	at      uint64
	age     time.Duration
}

func addSnapshotFlags(command *cobra.Command) *snapshotFlags {
	p := &snapshotFlags{command: command}
	command.Flags().Uint64Var(&p.at, "at", 0, "read what was there at this timestamp")
	command.Flags().DurationVar(&p.age, "age", 0, "read what was there so long ago, from any replica")
	return p
}

func (p *snapshotFlags) changed(flag string) bool { return p.command.Flags().Changed(flag) }

func (p *snapshotFlags) validate() error {
	if p.changed("at") && p.changed("age") {
		return cli.Usagef("--at and --age both say which snapshot to read: choose one of them")
	}
	return nil
}

// view reads from that snapshot, or from one of now if no flag is set.
func (p *snapshotFlags) view(ctx context.Context, c *clerk.Clerk, read func(*clerk.Snapshot) error) error {
	switch {
	case p.changed("at"):
		return c.ViewAt(ctx, txn.Timestamp(p.at), read)
	case p.changed("age"):
		return c.ViewAgo(ctx, p.age, read)
	default:
		return c.View(ctx, read)
	}
}
