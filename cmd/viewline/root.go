package main

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/viewline/viewline/internal/admincmd"
	"github.com/viewline/viewline/internal/benchcmd"
	"github.com/viewline/viewline/internal/cli"
	"github.com/viewline/viewline/internal/kvcmd"
	"github.com/viewline/viewline/internal/servercmd"
	"github.com/viewline/viewline/internal/testcmd"
)

// run executes one command line and returns its exit code.
func run(ctx context.Context, arguments []string, io cli.Streams) int {
	return cli.Run(ctx, arguments, io, rootCommand)
}

func rootCommand(a *cli.App) *cobra.Command {
	var showVersion bool
	root := &cobra.Command{
		Use:   "viewline",
		Short: "A replicated, sharded store with strictly serializable transactions",
		Long: `viewline is a replicated, sharded key-value store with strictly serializable transactions over any
number of keys and shards. Every group of replicas runs Viewstamped Replication, or Raft where it was set up so.

Run a store on this machine:        viewline start
See a cluster survive failures:     viewline demo

` + cli.ExitCodesHelp,
		Args: cli.RejectUnknownCommand,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if showVersion {
				return writeVersion(a)
			}
			return cmd.Help()
		},
	}
	root.Flags().BoolVar(&showVersion, "version", false, "print the version")
	root.AddGroup(
		&cobra.Group{ID: "use", Title: "Use a cluster:"}, &cobra.Group{ID: "run", Title: "Run a cluster:"},
		&cobra.Group{ID: "try", Title: "Try it:"})
	root.AddCommand(kvcmd.Commands(a)...)
	root.AddCommand(admincmd.Commands(a)...)
	root.AddCommand(servercmd.Commands(a)...)
	root.AddCommand(benchcmd.Commands(a)...)
	root.AddCommand(testcmd.Commands(a)...)
	root.AddCommand(versionCommand(a))
	return root
}

func versionCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use: "version", Short: "Print the version", Args: cobra.NoArgs,
		Long: "Print the version of this program, the revision of its source, and the version of Go that built it.",
		RunE: func(*cobra.Command, []string) error { return writeVersion(a) },
	}
}

func writeVersion(a *cli.App) error {
	build := cli.BuildVersion()
	if a.Output == "json" {
		return a.WriteJSON(build)
	}
	_, err := fmt.Fprintf(a.Out, "viewline %s (%s, %s)\n", build.Version, build.Revision, build.Go)
	return err
}
