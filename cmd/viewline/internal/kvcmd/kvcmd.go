// Package kvcmd implements the commands that read and write keys: get, scan, watch, put, add, delete, txn, lock,
// outcome, where, export, import, load and verify. Each has a file of its name; this file has what they share.
package kvcmd

import (
	"context"
	"encoding/base64"
	"fmt"
	"time"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cmd/viewline/internal/cli"
	"github.com/viewline/viewline/internal/base/ctxerr"
	"github.com/viewline/viewline/txn"
)

// app adds this package's commands to the shared state.
type app struct{ *cli.App }

// Commands returns the commands of this package.
func Commands(shared *cli.App) []*cobra.Command {
	a := &app{shared}
	return append(a.lockHelpers(),
		a.getCommand(),
		a.scanCommand(),
		a.watchCommand(),
		a.putCommand(),
		a.addCommand(),
		a.deleteCommand(),
		a.txnCommand(),
		a.lockCommand(),
		a.outcomeCommand(),
		a.whereCommand(),
		a.exportCommand(),
		a.importCommand(),
		a.loadCommand(),
		a.verifyCommand(),
	)
}

// jsonEntry is a key and its value in JSON output. ValueBase64 is set for every value, so that scripts can read all
// values in the same way.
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

// commitWrites runs a write transaction under a condition. It prints the result only with -o json; otherwise the exit
// code is the only output.
func (a *app) commitWrites(
	ctx context.Context, condition *conditionFlags, guard Guard, change func(*clerk.Txn) error, oids ...string,
) error {
	checks, err := condition.steps(oids...)
	if err != nil {
		return err
	}
	return a.WithClerk(ctx, func(ctx context.Context, c *clerk.Clerk) error {
		if err := guard.check(ctx, c, oids); err != nil {
			return err
		}
		committed, err := clerk.Do(ctx, c, func(t *clerk.Txn) (*clerk.Txn, error) {
			if _, err := runScript(ctx, t, checks); err != nil {
				return nil, err
			}
			return t, change(t)
		})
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

// committedOutputError wraps an error in writing the result of a committed transaction. The message must say that it
// committed, because rerunning the command would repeat the transaction.
func committedOutputError(err error) error {
	if err != nil {
		return fmt.Errorf("the transaction committed, but its result could not be written: %w", err)
	}
	return nil
}

// awaitInput runs a blocking read that cannot be canceled, such as one from a terminal. If ctx ends first, it abandons
// the goroutine; the process exits soon afterwards.
func awaitInput[T any](ctx context.Context, do func() (T, error)) (T, error) {
	type result struct {
		value T
		err   error
	}
	results := make(chan result, 1)
	go func() {
		value, err := do()
		results <- result{value, err}
	}()
	select {
	case got := <-results:
		return got.value, got.err
	case <-ctx.Done():
		var none T
		return none, cli.Interrupted(ctx, ctxerr.Cause(ctx), cli.NoHint)
	}
}

const keyFormatHelp = `With --key-format text, all commands accept and print keys, prefixes and grants in one notation,
also with -o json:
  user/7          printable text
  "a b\x00"       any bytes, as a Go string literal
  ("order",12)    a tuple of package keys, with elements "text", b"bytes", 12, 1.5, float32(1.5),
                  true, false, nil, uuid(...) or (nested)
Quote them for the shell: viewline get --key-format text '("order",12)'`

const versionsHelp = `--versions adds the version of each key, which is the timestamp of its last write. It also prints
the timestamp of the read, which --at and watch --from accept. With -o json, the result is then
{"entries": [...], "timestamp": "..."}.`

func addVersionsFlag(command *cobra.Command, into *bool) {
	command.Flags().BoolVar(into, "versions", false, "also print the versions of the keys, and the timestamp")
	cli.CommandLineOnly(command.Flags(), "versions")
}

// snapshotHelp is the help text for --at and --age.
const snapshotHelp = `--at reads at an earlier time, such as 2027-01-31T12:00:00Z, or at a timestamp, such as one that
viewline put -o json prints, or a program's Txn.Timestamp or Snapshot.Timestamp. A timestamp is Unix
time in milliseconds, times 262144. --age does a stale read, which any replica of a shard can serve,
even for about that long after the shard has lost its quorum. For how long old versions are kept,
see history in docs/reference/CONFIGURATION.md.`

// snapshotFlags are --at and --age, which select the snapshot that a command reads.
type snapshotFlags struct {
	app     *app
	command *cobra.Command
	atText  string
	at      cli.Moment // set by validate
	age     time.Duration
}

func (a *app) addSnapshotFlags(command *cobra.Command) *snapshotFlags {
	p := &snapshotFlags{app: a, command: command}
	command.Flags().StringVar(&p.atText, "at", "", "read at this time or timestamp")
	command.Flags().DurationVar(&p.age, "age", 0, "read the state as of this long ago, from any replica (stale read)")
	cli.CommandLineOnly(command.Flags(), "at", "age")
	return p
}

func (f *snapshotFlags) changed(flag string) bool { return f.command.Flags().Changed(flag) }

func (f *snapshotFlags) validate() (err error) {
	if f.changed("at") && f.changed("age") {
		return cli.Usagef("--at and --age cannot be used together")
	}
	if f.changed("at") {
		f.at, err = cli.ParseMoment("at", f.atText)
	}
	return err
}

// view calls read with the selected snapshot, or with a current one if neither flag is set.
func (f *snapshotFlags) view(ctx context.Context, c *clerk.Clerk, read func(*clerk.Snapshot) error) error {
	switch {
	case f.changed("at"):
		if err := f.app.CheckTime(ctx, c, f.at); err != nil {
			return err
		}
		err := c.ViewAt(ctx, f.at.Timestamp, read)
		return cli.ExplainSnapshot(err, f.at.Timestamp)
	case f.changed("age"):
		return cli.ExplainSnapshot(f.viewAgo(ctx, c, read), 0)
	default:
		return c.View(ctx, read)
	}
}

// viewAgo warns if the snapshot seems newer than --age. It asks no coordinator, because a stale read needs none.
func (f *snapshotFlags) viewAgo(ctx context.Context, c *clerk.Clerk, read func(*clerk.Snapshot) error) error {
	earliest := time.Now().Add(-f.age)
	return c.ViewAgo(ctx, f.age, func(s *clerk.Snapshot) error {
		if cli.ClockOf(s.Timestamp(), earliest, time.Now().Add(-f.age)).Ahead > 0 {
			fmt.Fprintf(f.app.Err, "warning: the state may be less than %v old, because the cluster's timestamps are "+
				"or were ahead of this machine's clock; for an exact state, pass a timestamp to --at\n", f.age)
		}
		return read(s)
	})
}
