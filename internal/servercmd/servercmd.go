// Package servercmd has the commands that set up and run nodes.
package servercmd

import (
	"fmt"
	"net"
	"os"
	"os/signal"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/cli"
	"github.com/viewline/viewline/internal/keytext"
	"github.com/viewline/viewline/internal/server/config"
)

// app adds this package's commands to the shared state.
type app struct{ *cli.App }

// Commands returns the commands of this package.
func Commands(shared *cli.App) []*cobra.Command {
	a := &app{shared}
	return []*cobra.Command{
		a.startCommand(),
		a.initCommand(),
		a.nodeCommand(),
		a.replicaCommand("coordinator"),
		a.replicaCommand("shardserver"),
		a.forceCommand(),
	}
}

// runCommands returns a line with the command for each process. A comment names the host of each that is not on loopback.
func (a *app) runCommands(processes []*config.Process) (text string) {
	for _, process := range processes {
		cfg := process.Configs[0]
		insecure, _ := insecureFlag(cfg.Address())
		remote := insecure != ""
		if cfg.TLS != nil {
			insecure = ""
		}
		command := runCommand(insecure, cfg.Group, process.Files...)
		if host, _, _ := net.SplitHostPort(cfg.Address()); remote {
			text += fmt.Sprintf("  %s    # on %s\n", command, keytext.ShellQuote(host))
		} else {
			text += "  " + a.WithProgramName(command) + "\n"
		}
	}
	return text
}

// runCommand returns the command that runs the replicas of these files in one process. group is that of the first.
func runCommand(insecure string, group uint32, files ...string) string {
	verb := "node"
	if len(files) == 1 {
		verb = replicaVerb(group)
	}
	command := "viewline " + verb + insecure
	for _, file := range files {
		command += " --config " + keytext.ShellQuote(file)
	}
	return command
}

// insecureFlag returns the additional flags for commands that talk to these addresses, and a line that explains them;
// nothing if all addresses are on loopback.
func insecureFlag(addresses ...string) (flag, why string) {
	options := clerk.Options{Coordinators: addresses}
	if options.Validate() == nil {
		return "", ""
	}
	return " --insecure", "Other machines reach these addresses, and the connections are in plaintext: --insecure (or VIEWLINE_INSECURE=1) says that only trusted ones do.\n"
}

// ignoreSignals keeps a node running after the SIGHUP of a certificate renewal hook, and after the reader of its log has exited.
func ignoreSignals() (stop func()) {
	ignored := make(chan os.Signal, 1)
	signal.Notify(ignored, syscall.SIGHUP, syscall.SIGPIPE)
	return func() { signal.Stop(ignored) }
}

// replicaVerb returns the command that runs a node of a group.
func replicaVerb(group uint32) string {
	if group == config.CoordinatorGroup {
		return "coordinator"
	}
	return "shardserver"
}
