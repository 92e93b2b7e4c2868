// Package testcmd implements the commands that test viewline itself: demo and chaos, which inject faults into a local
// cluster of processes, and sim, which runs the deterministic simulators. They only parse flags and print results; the
// work is in cmd/viewline/internal/demo, cmd/viewline/internal/chaos and sim.
package testcmd

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/viewline/viewline/cmd/viewline/internal/chaos"
	"github.com/viewline/viewline/cmd/viewline/internal/cli"
	"github.com/viewline/viewline/cmd/viewline/internal/demo"
	"github.com/viewline/viewline/internal/verify/bank"
	"github.com/viewline/viewline/internal/verify/model"
	"github.com/viewline/viewline/internal/verify/registers"
)

// app adds this package's commands to the shared state.
type app struct{ *cli.App }

// Commands returns the commands of this package.
func Commands(shared *cli.App) []*cobra.Command {
	a := &app{shared}
	a.ToolErrors = append(a.ToolErrors, toolErrors())
	return []*cobra.Command{
		a.demoCommand(),
		a.chaosCommand(),
		a.simCommand(),
	}
}

// toolErrors returns the exit codes of the errors of the demo, of chaos and of their workloads.
func toolErrors() cli.ToolErrors {
	return cli.ToolErrors{
		Verification: []error{
			chaos.ErrStale, chaos.ErrDiverged, chaos.ErrVoid, chaos.ErrStuck, chaos.ErrSlowdown, chaos.ErrMoves,
			chaos.ErrBallast,
			chaos.ErrRule, registers.ErrNotLinearizable, registers.ErrUndecided, model.ErrViolation, bank.ErrAudit,
		},
		Usage: []error{chaos.ErrOptions, demo.ErrOptions},
	}
}

// linePrinter returns a function that prints one progress message per line, or nil if the output is JSON.
func (a *app) linePrinter(progress cli.Progress) func(string) {
	if a.Output == "json" {
		return nil
	}
	return func(line string) {
		progress.Clear()
		fmt.Fprintf(a.Out, "%s\n", line)
	}
}
