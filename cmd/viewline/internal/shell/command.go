// Package shell implements `viewline shell`, which runs commands on keys or on a metadata tree, from a terminal or from
// scripts.
//
// parse.go turns a line into a statement, using the tables of verbs in session.go, keys.go and tree.go. A session runs
// statements. script.go feeds it from files, and terminal.go from a line editor.
package shell

import (
	"cmp"
	"context"
	"errors"

	"github.com/spf13/cobra"

	"github.com/viewline/viewline/cmd/viewline/internal/cli"
	"github.com/viewline/viewline/cmd/viewline/internal/kvcmd"
	"github.com/viewline/viewline/tree"
)

type options struct {
	tree, expect, historyFile string
	guard                     kvcmd.Guard
}

// Command returns the shell command.
func Command(a *cli.App) *cobra.Command {
	var o options
	command := &cobra.Command{
		Use: "shell [SCRIPT...]", Short: "Run commands on keys or a tree, interactively or from scripts",
		Long: `Run commands from a terminal, with history and Tab completion, or from scripts. Without a terminal,
or for the SCRIPT -, the script is standard input. Words are quoted as for viewline txn.

Commands on keys:
` + describe(keyVerbs()) + `

Commands on a metadata tree, with --tree or in a script named *.tst:
` + describe(treeVerbs()) + `

In both modes:
` + describe(sessionVerbs()) + `

Outside begin and commit, each command is a transaction, and is retried after a conflict. --timeout
applies to each command except watch. Ctrl-C cancels the line or the running command. Ctrl-D exits,
and aborts an open transaction.

All scripts are checked before the first one runs: for syntax (exit code 1) and sizes (3). A tree's
refusals, such as KEY NOT FOUND, are output. A refused write also stops the scripts (3), except in
*.tst and with --expect; in a transaction, it makes commit fail (4). Any other error stops the
scripts, with its usual exit code. With --expect, the exit code is 8 if the output differs from the
file.`,
		Example: `  viewline shell
  viewline shell --tree config
  viewline shell setup.tst check.tst --expect check.out`,
		RunE: func(cmd *cobra.Command, files []string) error {
			if err := a.RefuseOverwrite("--history-file", o.historyFile, a.IdentityFiles()...); err != nil {
				return err
			}
			if keyboard, is := terminalInput(a); is && len(files) == 0 && o.expect == "" {
				return withSession(cmd.Context(), a, o, func(s *session) error { return s.interact(cmd.Context(), keyboard, o) })
			}
			batch, err := kvcmd.AwaitInput(cmd.Context(), func() (*batch, error) { return loadBatch(a, o, files) })
			if err != nil {
				return err
			}
			return withSession(cmd.Context(), a, o, func(s *session) error { return batch.run(cmd.Context(), s) })
		},
	}
	command.Flags().StringVar(&o.tree, "tree", "", `use this metadata tree instead of keys; *.tst scripts use "`+cli.DefaultTree+`" without it (VIEWLINE_TREE)`)
	command.Flags().StringVar(&o.expect, "expect", "", "compare the output of the scripts with this file")
	cli.CommandLineOnly(command.Flags(), "expect")
	command.Flags().StringVar(&o.historyFile, "history-file", defaultHistoryFile,
		`where to keep typed lines (VIEWLINE_HISTORY_FILE)`)
	cli.AllowEmpty(command.Flags(), "history-file", "nowhere")
	o.guard.AddFlag(command)
	return command
}

// withSession connects, calls use, and aborts the transaction that it has left open.
func withSession(ctx context.Context, a *cli.App, o options, use func(*session) error) (err error) {
	s := &session{App: a, guard: o.guard, treeName: cmp.Or(o.tree, cli.DefaultTree)}
	if s.clerk, err = a.Dial(ctx); err != nil {
		return cli.Interrupted(ctx, err, cli.NoHint)
	}
	defer func() { err = errors.Join(err, s.clerk.Close()) }()
	if s.tree, err = tree.New(s.clerk, s.treeName); err != nil {
		return err
	}
	defer s.abortOpen()
	return use(s)
}
