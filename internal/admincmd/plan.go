package admincmd

import (
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/viewline/viewline/internal/cli"
	"github.com/viewline/viewline/manage"
)

type planFlags struct {
	policy  manage.Policy
	options manage.ChangeOptions
	wait    bool
}

func (a *app) planCommand() *cobra.Command {
	var f planFlags
	command := &cobra.Command{
		Use: "plan [on|repair|off]", GroupID: "run", Short: "Show or configure the planner, which places replicas on nodes",
		Long: `Show the steps of the planner: what runs, what is queued, and what is blocked and why. With a mode or
a setting, change that first.

  off      only follow nodes to new addresses; viewline member works only in this mode
  repair   also replace lost replicas, resize groups and drain nodes
  on       also spread replicas over zones and nodes, and move primaries off overloaded nodes`,
		Args: cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, arguments []string) error {
			if len(arguments) > 0 {
				if f.policy.Mode = manage.Mode(arguments[0]); f.policy.Mode != manage.On && f.policy.Mode != manage.Repair && f.policy.Mode != manage.Off {
					return cli.Usagef("invalid mode %q: must be on, repair or off", arguments[0])
				}
			}
			if n := f.policy.Replicas; cmd.Flags().Changed("replicas") && (n%2 != 1 || n > 7) {
				return cli.Usagef("--replicas must be 1, 3, 5 or 7")
			}
			if cmd.Flags().Changed("dead-after") && f.policy.DeadAfter < time.Second {
				return cli.Usagef("--dead-after must be at least 1s")
			}
			return a.withManager(cmd, func(ctx context.Context, c *manage.Client) error { return a.plan(ctx, cmd.Context(), c, &f) })
		},
	}
	flags := command.Flags()
	flags.IntVar(&f.policy.Replicas, "replicas", 0, "set the size of every group: 1, 3, 5 or 7")
	flags.DurationVar(&f.policy.DeadAfter, "dead-after", 0, "set how long a node is suspect before its replicas are rebuilt elsewhere")
	flags.BoolVar(&f.options.DryRun, "dry-run", false, "show the plan that would follow, but change nothing (VIEWLINE_DRY_RUN)")
	flags.BoolVar(&f.wait, "wait", false, "wait, regardless of --timeout, until all groups are complete and no step is running or queued")
	cli.CommandLineOnly(flags, "replicas", "dead-after", "wait")
	return command
}

// plan runs the command. ctx has the timeout, and unlimited ends only at an interrupt.
func (a *app) plan(ctx, unlimited context.Context, c *manage.Client, f *planFlags) (err error) {
	var status *manage.Status
	if f.policy == (manage.Policy{}) {
		status, err = c.Status(ctx)
	} else {
		status, err = c.SetPolicy(ctx, f.policy, f.options)
	}
	if err == nil && f.wait && !f.options.DryRun {
		progress := a.Progress()
		status, err = c.Wait(unlimited, func(s *manage.Status) bool {
			progress.Show("%d steps left, %d groups incomplete", len(s.Steps), len(s.Incomplete))
			return s.Settled()
		})
		progress.Clear()
	}
	if err != nil {
		return err
	}
	if a.Output == "json" {
		return a.WriteJSON(status)
	}
	if f.options.DryRun {
		fmt.Fprint(a.Out, "Dry run; nothing was changed. ")
	}
	fmt.Fprintf(a.Out, "Mode: %s. Replicas of each group: %d. A suspect node is dead after %v.\n", status.Policy.Mode, status.Policy.Replicas, status.Policy.DeadAfter)
	return a.writeSteps(status)
}

func (a *app) writeSteps(status *manage.Status) error {
	if len(status.Steps) == 0 {
		_, err := fmt.Fprintln(a.Out, "Nothing to do.")
		return err
	}
	var rows [][]any
	for _, step := range status.Steps {
		rows = append(rows, []any{cli.GroupTitle(step.Group), step.Goal, string(step.State), step.Detail})
	}
	return a.WriteTable([]string{"group", "goal", "state", "detail"}, rows)
}
