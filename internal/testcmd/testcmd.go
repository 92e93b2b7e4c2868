// Package testcmd has the demo, chaos and sim commands.
package testcmd

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/viewline/viewline/internal/cli"
)

// app adds this package's commands to the shared state.
type app struct{ *cli.App }

// Commands returns the commands of this package.
func Commands(shared *cli.App) []*cobra.Command {
	a := &app{shared}
	return []*cobra.Command{
		a.demoCommand(),
		a.chaosCommand(),
		a.simCommand(),
	}
}

// linePrinter prints progress messages line by line, unless the output is JSON.
func (a *app) linePrinter(watch cli.Progress) func(string) {
	if a.Output == "json" {
		return nil
	}
	return func(line string) {
		watch.Clear()
		fmt.Fprintf(a.Out, "%s\n", line)
	}
}
