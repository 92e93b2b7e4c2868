package testcmd

import (
	"context"
	"fmt"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cmd/viewline/internal/cli"
	"github.com/viewline/viewline/cmd/viewline/internal/consolecmd"
	"github.com/viewline/viewline/cmd/viewline/internal/demo"
	"github.com/viewline/viewline/internal/admin/backup/listing"
)

func (a *app) demoCommand() *cobra.Command {
	var keep, useTLS, interactive bool
	var directory, backend string
	var seed uint64
	command := &cobra.Command{
		Use: "demo", Short: "Run a local cluster, inject faults, and verify that no data is lost",
		Long: `Start a cluster of nine processes on free loopback ports, with its data in a temporary directory,
inject faults, and verify that no data is lost:

  1. Store the listing of a directory in a metadata tree.
  2. Let concurrent clients move directories within the stored tree and transfer money between
     accounts. Meanwhile, kill and restart the primaries of a shard and of the coordinator.
  3. Compare the stored tree with the directory, undo the moves, compare again, and audit the
     account balances.

The exit code is 0 only if every check passes. The cluster and its data are then removed, unless
--keep is set.

With --console, you inject the faults instead. The cluster runs under a light load of transfers until
Ctrl-C, and the command prints the URL of a web console that can kill, pause and restart its nodes.`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			defer a.CancelOnClosedOutput(cmd)()
			binary, err := os.Executable()
			if err != nil {
				return err
			}
			if interactive {
				return a.demoConsole(cmd.Context(), demo.Options{Binary: binary, Backend: backend, TLS: useTLS, Seed: seed})
			}
			if directory, err = cli.TreeDirectory(cmd.Context(), nonEmpty(directory)); err != nil {
				return err
			}
			if _, err := listing.Open(directory); err != nil {
				return err
			}
			progress := a.Progress()
			options := demo.Options{
				Binary: binary, Backend: backend, TLS: useTLS, Tree: directory, Seed: seed, Say: a.linePrinter(progress),
				Progress: func(done listing.Report, total int) { progress.ShowTree(done, total) },
			}
			if keep {
				options.Ready = a.printKeepInstructions
			}
			result, err := demo.Run(cmd.Context(), options)
			progress.Clear()
			if err != nil {
				return cli.Interrupted(cmd.Context(), err, cli.HintCleanedUp)
			}
			if keep && a.Output != "json" {
				return nil // printKeepInstructions has already printed the result
			}
			return a.writeDemo(result)
		},
	}
	flags := command.Flags()
	flags.BoolVar(&keep, "keep", false, "keep the cluster running after the checks, until Ctrl-C")
	flags.StringVar(&directory, "dir", "", "directory whose listing is stored (default: the Go installation's source tree)")
	flags.StringVar(&backend, "backend", cluster.BackendVR, "replication backend: vr or raft (VIEWLINE_BACKEND)")
	flags.BoolVar(&useTLS, "tls", false, "use TLS for all connections (VIEWLINE_TLS)")
	flags.Uint64Var(&seed, "seed", 1, "random seed of the workload")
	flags.BoolVar(&interactive, "console", false, "serve a web console, and run until Ctrl-C without the scripted faults and checks")
	cli.CommandLineOnly(flags, "console", "dir")
	return command
}

// demoConsole runs the interactive demo until ctx ends.
func (a *app) demoConsole(ctx context.Context, options demo.Options) error {
	options.Say = a.linePrinter(a.Progress())
	options.Interact = func(ctx context.Context, controls *demo.Controls) error {
		return consolecmd.ServeDemo(ctx, a.App, controls)
	}
	_, err := demo.Run(ctx, options)
	return cli.Interrupted(ctx, err, cli.HintCleanedUp)
}

func nonEmpty(text string) []string {
	if text == "" {
		return nil
	}
	return []string{text}
}

// printKeepInstructions explains how to use the cluster that --keep leaves running.
func (a *app) printKeepInstructions(coordinators []string, directory string) {
	to := a.Out
	if a.Output == "json" {
		to = a.Err
	}
	fmt.Fprint(to, a.WithProgramName(fmt.Sprintf(`
All checks passed. The cluster keeps running in %s until you press Ctrl-C. In another terminal:
  export VIEWLINE_COORDINATORS=%s
  viewline status
  viewline put greeting hello && viewline get greeting
  printf 'get greeting\nput greeting goodbye\n' | viewline txn
  grep -h 'admin port' %s/*/log    # each admin port serves /metrics and /debug/pprof/
`, directory, strings.Join(coordinators, ","), directory)))
}

func (a *app) writeDemo(result demo.Result) error {
	if a.Output == "json" {
		return a.WriteJSON(result)
	}
	_, err := fmt.Fprint(a.Out, a.WithProgramName(fmt.Sprintf(`All checks passed in %.0f s.

Try next:
  viewline demo --keep     run the demo and keep its cluster running
  viewline init --help     set up your own cluster
  viewline --help          list all commands
`, result.Took.Seconds())))
	return err
}
