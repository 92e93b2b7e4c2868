package kvcmd

import (
	"context"
	"errors"
	"fmt"
	"os"

	"github.com/spf13/cobra"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cmd/viewline/internal/cli"
	"github.com/viewline/viewline/internal/parts/script"
	"github.com/viewline/viewline/txn"
)

const txnHelp = `Run a script as one strictly serializable transaction. Each line is one operation:

  get KEY
  scan PREFIX
  put KEY VALUE
  put-for KEY VALUE TTL
  add KEY NUMBER [LOWER [UPPER]]
  append KEY VALUE
  delete KEY
  expect KEY VALUE
  expect-absent KEY
  expect-version KEY VERSION

A TTL is a duration such as 30s. The expect steps are conditions on the state before the script. If one
fails, the script has no effect, and the exit code is 9. --if-key and its flags add one more, as for
viewline put.

If the sum of an add is below LOWER or above UPPER, the script has no effect, and the exit code is 3.
A bound of - is none, as in add seats 1 - 100.

Quote a word that contains spaces as in Go: "two words", "a \"quote\"", "\x00". Back quotes work too,
and have no escapes. Other quotes around a word are an error. # starts a comment. The script is
UTF-8, or UTF-16 as written by Windows. With --key-format text, a KEY or PREFIX may also be a tuple,
as in get ("order", 12).

Reads see the script's earlier writes. On a conflict the whole script is retried. The results of the
reads are printed only after the commit, as a table or, with -o json, with the fields of viewline
get.

` + versionsHelp + ` That timestamp is the version of the written keys.`

func (a *app) txnCommand() *cobra.Command {
	var versions bool
	var condition *conditionFlags
	var guard Guard
	command := &cobra.Command{
		Use: "txn [FILE|-]", Short: "Run a script as one transaction",
		Long: txnHelp,
		Example: `  printf 'get alice\nput bob 7\n' | viewline txn
  printf 'expect-absent job\nput-for job mine 30s\n' | viewline txn
  viewline txn steps.txt -o json`,
		Args: cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, arguments []string) error {
			a.WarnOfIgnoredVariables(cmd.Flags())
			steps, err := condition.steps()
			if err != nil {
				return err
			}
			parsed, err := awaitInput(cmd.Context(), func() (script.Script, error) { return a.readScript(arguments) })
			if err != nil {
				return err
			}
			for _, warning := range parsed.Warnings {
				fmt.Fprintf(a.Err, "%s\n", warning)
			}
			steps = append(steps, parsed.Steps...)
			return a.WithClerk(cmd.Context(), func(ctx context.Context, c *clerk.Clerk) error {
				if err := guard.CheckSteps(ctx, c, steps...); err != nil {
					return err
				}
				var entries []listEntry
				committed, err := clerk.Do(ctx, c, func(t *clerk.Txn) (_ *clerk.Txn, err error) {
					entries, err = runScript(ctx, t, steps)
					return t, err
				})
				if err != nil || len(entries) == 0 && a.Output == "table" && !versions {
					return err
				}
				for i, entry := range entries {
					if entry.value.Present && entry.version == 0 { // the script has written it
						entries[i].version = committed.Timestamp()
					}
				}
				return committedOutputError(a.writeEntries(entries, versions, committed.Timestamp()))
			})
		},
	}
	condition = a.addConditionFlags(command)
	guard.AddFlag(command)
	addVersionsFlag(command, &versions)
	return command
}

func (a *app) readScript(arguments []string) (script.Script, error) {
	source := a.In
	if len(arguments) == 1 && arguments[0] != "-" {
		file, err := os.Open(arguments[0])
		if err != nil {
			return script.Script{}, cli.Usage(err)
		}
		defer func() { _ = file.Close() }() // it was only read
		source = file
	} else {
		a.PromptStdin("the script")
	}
	parse := script.Parse
	if a.KeyFormat == cli.TextKeys {
		parse = script.ParseTextKeys
	}
	parsed, err := parse(source)
	if err != nil && !errors.Is(err, script.ErrSyntax) && !errors.Is(err, txn.ErrLimit) {
		err = cli.Usagef("cannot read the script: %w", err)
	}
	return parsed, err
}

// runScript runs the steps in a transaction and returns what they have read. If a step exceeds a limit, the
// error has its line number.
func runScript(ctx context.Context, t *clerk.Txn, steps []script.Step) (entries []listEntry, err error) {
	for _, step := range steps {
		switch step.Verb {
		case script.Get:
			var found map[string]clerk.Object
			found, err = t.Objects(ctx, step.OID)
			entries = append(entries, entriesOf([]string{step.OID}, found)...)
		case script.Scan:
			for object, err := range t.Scan(ctx, step.Range(), clerk.ScanOptions{}) {
				if err != nil {
					return nil, withScriptLine(step, err)
				}
				entries = append(entries, entryOf(object))
			}
		case script.Put:
			err = t.Put(step.OID, []byte(step.Value))
		case script.PutFor:
			err = t.PutFor(step.OID, []byte(step.Value), step.TTL)
		case script.Add:
			err = add(t, step.OID, step.Number, step.Bounds)
		case script.Append:
			err = t.Append(step.OID, []byte(step.Value))
		case script.Delete:
			err = t.Delete(step.OID)
		case script.Expect:
			err = t.Expect(step.OID, append([]byte{}, step.Value...))
		case script.ExpectAbsent:
			err = t.Expect(step.OID, nil)
		case script.ExpectVersion:
			err = t.ExpectVersion(ctx, step.OID, step.Version)
		}
		if err != nil {
			return nil, withScriptLine(step, err)
		}
	}
	return entries, nil
}

func withScriptLine(step script.Step, err error) error {
	if step.Line > 0 && errors.Is(err, txn.ErrLimit) {
		return fmt.Errorf("line %d of the script: %w", step.Line, err)
	}
	return err
}
