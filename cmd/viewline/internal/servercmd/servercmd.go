// Package servercmd implements the commands that create and run nodes: start, init, force, gateway, and node with
// its single-replica forms coordinator and shardserver. They parse flags and print instructions; the work is in
// internal/node/server and cmd/viewline/internal/gateway. This file builds the command lines that those instructions
// contain.
package servercmd

import (
	"fmt"
	"net"

	"github.com/spf13/cobra"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cmd/viewline/internal/cli"
	"github.com/viewline/viewline/internal/base/text/keytext"
	"github.com/viewline/viewline/internal/node/config"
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
		a.gatewayCommand(),
		a.forceCommand(),
	}
}

// runCommands returns one command line per process. A process that is not on loopback gets a comment with its host.
func (a *app) runCommands(processes []*config.Process) (text string) {
	for _, process := range processes {
		cfg := process.Configs[0]
		insecure, _ := insecureFlag(cfg.Address())
		remote := insecure != ""
		if cfg.TLS != nil {
			insecure = ""
		}
		command := runCommand(insecure, process.Files...)
		if host, _, _ := net.SplitHostPort(cfg.Address()); remote {
			text += fmt.Sprintf("  %s    # on %s\n", command, keytext.ShellQuote(host))
		} else {
			text += "  " + a.WithProgramName(command) + "\n"
		}
	}
	return text
}

// runCommand returns the command line that runs the replicas of these node files in one process.
func runCommand(insecure string, files ...string) string {
	command := "viewline node" + insecure
	for _, file := range files {
		command += " --config " + keytext.ShellQuote(file)
	}
	return command
}

// insecureFlag returns " --insecure" and a line that explains it, or two empty strings if all addresses are on
// loopback.
func insecureFlag(addresses ...string) (flag, why string) {
	options := clerk.Options{Coordinators: addresses}
	if options.Validate() == nil {
		return "", ""
	}
	return " --insecure", "These addresses are reachable from other machines, and connections are not encrypted. --insecure (or VIEWLINE_INSECURE=1) confirms that the network is trusted.\n"
}

// replicaVerb returns the command that runs a single replica of a group.
func replicaVerb(group uint32) string {
	if group == config.CoordinatorGroup {
		return "coordinator"
	}
	return "shardserver"
}
