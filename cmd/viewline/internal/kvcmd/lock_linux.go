package kvcmd

import (
	"context"
	"errors"
	"os"
	"os/exec"

	"github.com/spf13/cobra"

	"github.com/viewline/viewline/cmd/viewline/internal/cli"
	"github.com/viewline/viewline/cmd/viewline/internal/supervise"
)

// The hidden commands for the processes that package supervise describes.
const keeperCommand, witnessCommand = "keep-lease", "witness-signals"

// runLock leaves the lease and the command to a keeper. That gets the global flags as the command does, in variables.
func (a *app) runLock(ctx context.Context, request lockRequest) error {
	keeper := exec.Command(supervise.Self, keeperCommand, "--output=table", "--timeout="+a.Timeout.String())
	keeper.Env = append(os.Environ(), request.Variables...)
	a.ConnectStreams(keeper)
	witness := exec.Command(supervise.Self, witnessCommand)
	witness.Env = []string{}
	status, err := supervise.Front(ctx, keeper, witness, request)
	if errors.Is(err, supervise.ErrNotStarted) {
		return cli.Interrupted(ctx, err, notRun)
	}
	if errors.Is(err, supervise.ErrKeeperDied) {
		return cli.NewError(cli.ExitCondition, err.Error(),
			"the command was killed if it had begun, and the lease expires")
	}
	if err != nil || status == 0 {
		return err
	}
	return cli.ExitStatus(status)
}

// lockHelpers returns the hidden commands that runLock starts.
func (a *app) lockHelpers() []*cobra.Command {
	keeper := &cobra.Command{
		Use: keeperCommand + " DESCRIPTOR", Short: "Hold the lease of viewline lock", Hidden: true,
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, arguments []string) error {
			j := lockJob{app: a}
			link, err := supervise.Attach(arguments[0], &j.lockRequest)
			if err != nil {
				return cli.Usage(err)
			}
			j.missed = link.Missed
			err = j.run(cmd.Context(), link.Interrupts)
			link.Finish() // not deferred, because a panic leaves the processes to the front
			return err
		},
	}
	witness := &cobra.Command{
		Use: witnessCommand, Short: "Report signals to viewline lock", Hidden: true, Args: cobra.NoArgs,
		RunE: func(*cobra.Command, []string) error { return supervise.Witness(a.In, a.Out) },
	}
	return []*cobra.Command{keeper, witness}
}
