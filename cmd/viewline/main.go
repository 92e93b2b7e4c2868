// Command viewline sets up, runs and uses viewline clusters.
//
// This package has only main, the command tree (root.go), and the tests that run whole command lines. Package internal/cli
// has what all commands share: global flags, connections, output and exit codes. The commands are in:
//
//	internal/kvcmd      get, scan, watch, put, add, delete, txn, lock, outcome, where, export, import, load, verify
//	internal/admincmd   status, nodes, shard, plan, txns, hot, trace, member, transfer, upgrade, user, cert, backup,
//	                    restore, revert, health
//	internal/servercmd  start, init, node, coordinator, shardserver, gateway, force
//	internal/consolecmd console
//	internal/benchcmd   bench and its subcommands
//	internal/testcmd    demo, chaos, sim
//	internal/shell      shell
//
// # Adding a command
//
// A command parses its flags, calls another package, and prints the result; the logic belongs in that other package.
// internal/kvcmd/where.go is an example that uses a clerk, and internal/admincmd/transfer.go one that uses the admin API.
//
//  1. In one of the packages above, create NAME.go with a method `func (a *app) NAMECommand() *cobra.Command`, and add it
//     to that package's Commands. List its name in groupByTask, which selects the section of the help.
//  2. Define flags on the command. Each one can then also be set with the environment variable VIEWLINE_FLAG_NAME.
//     Empty and repeated values are refused; see cli.AllowEmpty and cli.Overridable. If the command only reads, or has
//     arguments that may be empty, list it in exempt.
//  3. Connect with a.WithClerk to use keys or, in admincmd, with a.withGroups and a.DialOptions to use package
//     internal/admin/operator. Both apply --coordinators, the credentials and --timeout. Parse and print keys with a.KeyFormat.
//  4. Print the result with a.WriteJSON if a.Output is "json", and otherwise with a.WriteTable or to a.Out. Warnings and
//     progress go to a.Err. JSON keys, the order of columns, flags and exit codes must stay compatible across releases.
//  5. Return errors instead of printing them. Use cli.Usagef for a bad command line, and cli.NewError for a failure with
//     its own exit code. For a sentinel error of another package, add a row to the table in internal/cli/exit.go, or
//     to the toolErrors of a benchmark or test tool. An error that is not listed exits with code 5.
//  6. Add a test to this package. In main_test.go, execute runs a command line, and startCluster starts a cluster, which
//     runs in memory inside synctest.Test. Test formatting in the command's own package.
//  7. Add a line to CHANGELOG.md.
package main

import (
	"context"
	"os"
	"os/signal"
	"runtime"
	"runtime/debug"
	"slices"
	"syscall"

	"github.com/viewline/viewline/cmd/viewline/internal/cli"
	"github.com/viewline/viewline/cmd/viewline/internal/threads"
	"github.com/viewline/viewline/internal/base/logging/logqueue"
)

func main() {
	// A command that runs a node may re-execute the process, so this comes first.
	if len(os.Args) > 1 && slices.Contains([]string{"start", "node", "coordinator", "shardserver"}, os.Args[1]) {
		threads.RaiseTimerSlack()
	} else if os.Getenv("GOGC") == "" {
		postponeFirstCollection()
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	context.AfterFunc(ctx, stop) // a second interrupt kills the process
	queue := new(logqueue.Queue)
	redirectLibraryLogs(queue.Writer(os.Stderr))
	code := run(ctx, os.Args[1:], cli.Streams{
		In: os.Stdin, Out: os.Stdout, Err: os.Stderr, Log: queue, Program: cli.ProgramName(os.Args[0]),
	})
	stop()
	os.Exit(code)
}

// postponeFirstCollection spares a short command a garbage collection, which would add a sixth to its time. The
// initialization of the libraries nearly fills the heap at which the first one starts.
func postponeFirstCollection() {
	const doubled = 200
	runtime.AddCleanup(new(*int), func(usual int) {
		if current := debug.SetGCPercent(usual); current != doubled { // the command has chosen its own
			debug.SetGCPercent(current)
		}
	}, debug.SetGCPercent(doubled))
}
