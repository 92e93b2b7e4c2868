package admincmd

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/viewline/viewline/cmd/viewline/internal/cli"
	"github.com/viewline/viewline/internal/base/text/groupname"
	"github.com/viewline/viewline/manage"
)

// errPolicyNotMet is the failure of plan --wait.
var errPolicyNotMet = cli.NewError(cli.ExitVerification, "the policy is not met",
	"add nodes and wait again, or pass --strict=false to accept that")

type planFlags struct {
	policy  manage.Policy
	options manage.ChangeOptions
	wait    bool
	strict  bool
}

func (a *app) planCommand() *cobra.Command {
	var f planFlags
	command := &cobra.Command{
		Use: "plan [on|repair|off]", Short: "Show or configure the planner, which places replicas on nodes",
		Long: `Show the steps of the planner: what runs, what is queued, and what is blocked and why. With a mode or
a setting, change that first.

  off      only follow nodes to new addresses; viewline member works only in this mode
  repair   also replace lost replicas, resize groups and drain nodes
  on       also spread replicas over zones and nodes, and move primaries off overloaded nodes

With --shards auto, the mode on also adds shards as nodes join, and keeps their bytes even. That
enables moves as viewline shard add does. Any change by viewline shard pauses it for an hour.

--wait returns when nothing more can be done. It then exits with code 8 if a group has too few
replicas, or a step is blocked for lack of nodes.`,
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
			mode := f.policy.Shards
			if cmd.Flags().Changed("shards") && mode != manage.AutoShards && mode != manage.ManualShards {
				return cli.Usagef("invalid --shards %.40q: must be auto or manual", mode)
			}
			waits := f.wait && !f.options.DryRun
			if f.strict && cmd.Flags().Changed("strict") && !waits {
				return cli.Usagef("--strict needs --wait, and no --dry-run")
			}
			f.strict = f.strict && waits
			return a.withManager(cmd, func(ctx context.Context, c *manage.Client) error { return a.plan(ctx, cmd.Context(), c, &f) })
		},
	}
	flags := command.Flags()
	flags.IntVar(&f.policy.Replicas, "replicas", 0, "set the size of every group: 1, 3, 5 or 7")
	flags.DurationVar(&f.policy.DeadAfter, "dead-after", 0, "set how long a node is suspect before its replicas are rebuilt elsewhere")
	flags.StringVar((*string)(&f.policy.Shards), "shards", "",
		"set who adds shards and evens out their bytes: auto or manual")
	flags.BoolVar(&f.options.DryRun, "dry-run", false, "show the plan that would follow, but change nothing (VIEWLINE_DRY_RUN)")
	flags.BoolVar(&f.wait, "wait", false, "wait, regardless of --timeout, until no step is left that the nodes allow, and each group has its healthy replicas")
	flags.BoolVar(&f.strict, "strict", true, "with --wait, fail unless the policy is met")
	cli.CommandLineOnly(flags, "replicas", "dead-after", "shards", "wait", "strict")
	return command
}

// plan runs the command. ctx has the timeout, and unlimited ends only at an interrupt.
func (a *app) plan(ctx, unlimited context.Context, c *manage.Client, f *planFlags) (err error) {
	var status *manage.Status
	if f.policy == (manage.Policy{}) {
		status, err = c.Status(ctx)
	} else {
		status, err = a.setPolicy(ctx, c, f)
	}
	if err == nil && f.wait && !f.options.DryRun {
		if at := slices.IndexFunc(status.Steps, func(step manage.Step) bool { return step.Goal == "shards" }); at >= 0 {
			fmt.Fprintln(a.Err, "waiting:", status.Steps[at].Detail)
		}
		status, err = a.awaitPlan(unlimited, c, (*manage.Status).Settled, func(s *manage.Status) string {
			return fmt.Sprintf("%d steps left, %d groups incomplete", len(s.Steps), len(s.Incomplete))
		})
	}
	if err != nil {
		return err
	}
	a.warnOfZones(status)
	if err := a.writePlan(status, f); err != nil || !f.strict {
		return err
	}
	return checkPolicy(status)
}

func (a *app) writePlan(status *manage.Status, f *planFlags) error {
	if a.Output == "json" {
		return a.WriteJSON(status)
	}
	if f.options.DryRun {
		fmt.Fprint(a.Out, "Dry run; nothing was changed. ")
	}
	fmt.Fprintf(a.Out, "Mode: %s. Replicas of each group: %d. A suspect node is dead after %v.\n", status.Policy.Mode, status.Policy.Replicas, status.Policy.DeadAfter)
	if status.Policy.Shards == manage.AutoShards {
		fmt.Fprintf(a.Out, "Shards: auto; %s.\n", cmp.Or(status.ShardsNote, "see the steps"))
	}
	return a.writeSteps(status)
}

// setPolicy changes the policy, and says so if that has enabled moves.
func (a *app) setPolicy(ctx context.Context, c *manage.Client, f *planFlags) (*manage.Status, error) {
	enables := false
	if f.policy.Shards == manage.AutoShards && !f.options.DryRun {
		before, err := c.Layout(ctx)
		if err != nil {
			return nil, err
		}
		enables = !before.MovesEnabled
		a.warnOfDurability(ctx)
	}
	status, err := c.SetPolicy(ctx, f.policy, f.options)
	if err == nil && enables {
		fmt.Fprintln(a.Err, a.WithProgramName(movesEnabledNote))
	}
	return status, err
}

// awaitPlan waits for a condition, and shows the progress. It prints each new reason why the planner is blocked, also if
// standard error is not a terminal, because the wait may then need an operator.
func (a *app) awaitPlan(ctx context.Context, c *manage.Client, done func(*manage.Status) bool, describe func(*manage.Status) string) (*manage.Status, error) {
	progress, printed := a.Progress(), ""
	defer progress.Clear()
	return c.Wait(ctx, func(s *manage.Status) bool {
		if done(s) {
			return true
		}
		if reason := blocker(s); reason != "" && reason != printed {
			progress.Clear()
			fmt.Fprintln(a.Err, "waiting:", reason)
			printed = reason
		}
		progress.Show("%s", describe(s))
		return false
	})
}

// blocker returns the first reason why the plan needs a node or an operator, or "".
func blocker(s *manage.Status) string {
	if at := slices.IndexFunc(s.Steps, func(step manage.Step) bool { return step.State == manage.Blocked }); at >= 0 {
		return groupname.Label(s.Steps[at].Group) + " is blocked: " + s.Steps[at].Detail
	}
	if at := slices.IndexFunc(s.Nodes, func(n manage.Node) bool { return n.Health == manage.Suspect && n.Replicas > 0 }); at >= 0 {
		node := &s.Nodes[at]
		return node.Address + " is suspect, and keeps its replicas until it returns or is dead: " +
			cmp.Or(node.Problem, "start it or, if its data is lost, run viewline nodes remove "+node.Address)
	}
	if s.Policy.Mode == manage.Off && len(s.Incomplete) > 0 {
		return "some replicas are unhealthy or missing, and the planner adds none until viewline plan on"
	}
	return ""
}

func (a *app) writeSteps(status *manage.Status) error {
	if len(status.Steps) == 0 {
		sentence := "Nothing to do."
		if len(status.Incomplete) > 0 {
			reason := cmp.Or(blocker(status), "some replicas are not healthy; viewline status shows why")
			sentence = fmt.Sprintf("No step is planned, but %d groups are incomplete: %s.",
				len(status.Incomplete), reason)
		}
		_, err := fmt.Fprintln(a.Out, sentence)
		return err
	}
	var rows [][]any
	for _, step := range status.Steps {
		rows = append(rows, []any{groupname.Label(step.Group), step.Goal, string(step.State), step.Detail})
	}
	return a.WriteTable([]string{"group", "goal", "state", "detail"}, rows)
}
