package main

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/viewline/viewline/cmd/viewline/internal/admincmd"
	"github.com/viewline/viewline/cmd/viewline/internal/benchcmd"
	"github.com/viewline/viewline/cmd/viewline/internal/cli"
	"github.com/viewline/viewline/cmd/viewline/internal/consolecmd"
	"github.com/viewline/viewline/cmd/viewline/internal/kvcmd"
	"github.com/viewline/viewline/cmd/viewline/internal/servercmd"
	"github.com/viewline/viewline/cmd/viewline/internal/shell"
	"github.com/viewline/viewline/cmd/viewline/internal/testcmd"
	"github.com/viewline/viewline/internal/base/buildinfo"
)

// run executes one command line and returns its exit code.
func run(ctx context.Context, arguments []string, streams cli.Streams) int {
	return cli.Run(ctx, arguments, streams, rootCommand)
}

// rootCommand returns the command tree. cli.Run adds the global flags.
func rootCommand(a *cli.App) *cobra.Command {
	var showVersion bool
	root := &cobra.Command{
		Use:   "viewline",
		Short: "A replicated, sharded key-value store with strictly serializable transactions",
		Long: `viewline is a replicated, sharded key-value store with strictly serializable transactions across any
number of keys and shards. Each group of replicas runs Viewstamped Replication or, optionally, Raft.

  viewline start    run a store on this machine
  viewline demo     watch a cluster survive failures

Flags can also be set with environment variables: --log-level is VIEWLINE_LOG_LEVEL. The exceptions,
such as --prefix, are marked "command line only" in the help of their commands. An empty variable
counts as unset. An empty flag is an error unless its help gives that a meaning. So is a flag with two
different values, except for lists and for settings such as --timeout, whose last value counts.
With VIEWLINE_DRY_RUN=true, a command that would change something makes a dry run or refuses to run.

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
	root.AddCommand(kvcmd.Commands(a)...)
	root.AddCommand(shell.Command(a))
	root.AddCommand(admincmd.Commands(a)...)
	root.AddCommand(servercmd.Commands(a)...)
	root.AddCommand(consolecmd.Command(a))
	root.AddCommand(benchcmd.Commands(a)...)
	root.AddCommand(testcmd.Commands(a)...)
	root.AddCommand(versionCommand(a))
	groupByTask(root)
	exempt(root)
	return root
}

// exempt marks the commands to which a check of cli.Run does not apply.
func exempt(root *cobra.Command) {
	const (
		takeKeysOrValues = "get, put, add, delete, scan, watch, where, lock, revert"
		onlyRead         = "get, scan, watch, export, verify, where, outcome, status, health, txns, hot, trace, " +
			"console, version, nodes, nodes list, shard, shard list, shard top, member, member list, user, " +
			"user list, user show, cert, cert show, backup list, backup verify"
		servers = "start, node, coordinator, shardserver, gateway"
	)
	mark := func(paths string, exemption func(*cobra.Command)) {
		for path := range strings.SplitSeq(paths, ", ") {
			command, _, _ := root.Find(strings.Fields(path)) // the command exists
			exemption(command)
		}
	}
	mark(takeKeysOrValues, cli.AllowEmptyArguments)
	mark(onlyRead+", "+servers, cli.IgnoreDryRun)
	cli.IgnoreDryRun(root)
}

// groupByTask divides the commands into the sections of the help.
func groupByTask(root *cobra.Command) {
	for _, section := range []struct{ title, commands string }{
		{"Read and write data:", "get put add delete scan watch txn shell lock import export revert"},
		{"Run a cluster:", "start status health nodes shard plan user cert backup restore upgrade gateway"},
		{"Troubleshoot:", "console trace txns hot where outcome transfer force"},
		{"Place replicas manually:", "init node member"},
		{"Test and benchmark:", "demo bench chaos sim load verify"},
	} {
		root.AddGroup(&cobra.Group{ID: section.title, Title: section.title})
		for _, command := range root.Commands() {
			if slices.Contains(strings.Fields(section.commands), command.Name()) {
				command.GroupID = section.title
			}
		}
	}
}

func versionCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use: "version", Short: "Print the version", Args: cobra.NoArgs,
		Long: "Print the version, the source revision, and the Go version of this binary.",
		RunE: func(*cobra.Command, []string) error { return writeVersion(a) },
	}
}

func writeVersion(a *cli.App) error {
	build := buildinfo.Current()
	if a.Output == "json" {
		return a.WriteJSON(build)
	}
	_, err := fmt.Fprintf(a.Out, "viewline %s (%s, %s)\n", build.Version, build.Revision, build.Go)
	return err
}
