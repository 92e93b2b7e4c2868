// Package benchmain turns a [bench.Workload] into a program with the flags, the table and the report of
// `viewline bench contention`. See examples/workload.
package benchmain

import (
	"context"
	"os"
	"os/signal"
	"slices"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/viewline/viewline/bench"
	"github.com/viewline/viewline/cmd/viewline/internal/benchcmd"
	"github.com/viewline/viewline/cmd/viewline/internal/cli"
	"github.com/viewline/viewline/cmd/viewline/internal/servercmd"
	"github.com/viewline/viewline/cmd/viewline/internal/threads"
)

// Main compares the concurrency modes on a workload, and exits with the codes of viewline. Its arguments become
// [bench.Options.Kind] and [bench.Options.Workload].
//
// The nodes of the temporary clusters are further processes of the same program, so main should do nothing else.
func Main(kind bench.Kind, workload func(bench.Options) (bench.Workload, error)) {
	newRoot := func(a *cli.App) *cobra.Command { return benchcmd.WorkloadCommand(a, kind, workload) }
	if len(os.Args) > 1 && slices.Contains([]string{"node", "coordinator", "shardserver"}, os.Args[1]) {
		threads.RaiseTimerSlack()
		newRoot = func(a *cli.App) *cobra.Command {
			root := &cobra.Command{Use: "viewline"}
			root.AddCommand(servercmd.Commands(a)...)
			return root
		}
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	context.AfterFunc(ctx, stop) // a second interrupt kills the process
	code := cli.Run(ctx, os.Args[1:], cli.Streams{In: os.Stdin, Out: os.Stdout, Err: os.Stderr}, newRoot)
	stop()
	os.Exit(code)
}
