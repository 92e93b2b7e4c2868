package servercmd

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/viewline/viewline/internal/cli"
	"github.com/viewline/viewline/internal/server/provision"
)

// errNotForced: a group is forced only after explicit confirmation.
var errNotForced = cli.NewError(cli.ExitRefused, "nothing was changed", "read what may be lost; to go on: --accept-loss")

func (a *app) forceCommand() *cobra.Command {
	var accept bool
	command := &cobra.Command{
		Use: "force NODE...", GroupID: "run", Short: "Start a group that has lost too much, from what is left",
		Long: `The last resort for a group that stays stopped, because more than a minority of its replicas may lack what they had
acknowledged: all crashed at once in async or memory, or the disks of too many are damaged. Stop all nodes of the group, and
give the directory of each (the one with node.toml): as many as there are, and at least f+1 of 2f+1.

The newest epoch in these directories says who the members are. Other replicas, and earlier incarnations of members, are
left alone. A witness counts, but nothing starts without a replica that has a state.

Without --accept-loss the command shows what each directory holds and what may be lost, and changes nothing. With it, the
f+1 best replicas are marked to start from what they have. Then start all nodes: the others recover from them. Each marked
replica says so for good, in the file FORCED, in its node's log and in viewline status. Running it again changes nothing.`,
		Args: cobra.MinimumNArgs(1),
		RunE: func(_ *cobra.Command, arguments []string) (err error) {
			plan, err := provision.PlanForce(arguments)
			if err != nil {
				return err
			}
			defer func() { err = errors.Join(err, plan.Close()) }()
			done := accept && plan.Needed
			if done {
				if err := plan.Execute(time.Now()); err != nil {
					return err
				}
			}
			if err := a.writeForcePlan(plan, done); err != nil {
				return err
			}
			if plan.Needed && !accept {
				return fmt.Errorf("%w: group %d can be forced, and may lose what is said above", errNotForced, plan.Group)
			}
			return nil
		},
	}
	command.Flags().BoolVar(&accept, "accept-loss", false, "go on, and lose what is said to be lost (VIEWLINE_ACCEPT_LOSS)")
	return command
}

func (a *app) writeForcePlan(plan *provision.Forcing, done bool) error {
	if a.Output == "json" {
		return a.WriteJSON(map[string]any{"plan": plan, "changed": done})
	}
	rows := make([][]any, len(plan.Replicas))
	for i := range plan.Replicas {
		r := &plan.Replicas[i]
		rows[i] = []any{r.Replica, r.Epoch, r.View, r.LastNormalView, r.Op, r.LogView, r.Commit, describeData(r), describeAction(plan, r)}
	}
	if err := a.WriteTable([]string{"replica", "epoch", "view", "last normal", "op", "of view", "commit", "holds", "then"}, rows); err != nil {
		return err
	}
	text := ""
	for _, loss := range plan.Loss {
		text += loss + "\n"
	}
	switch {
	case !plan.Needed:
		text = "Enough of these replicas are whole: the group starts without this. Nothing was changed.\n"
	case done:
		text += fmt.Sprintf("Done: group %d goes on from operation %d. Start all its nodes.\n", plan.Group, plan.Op)
	default:
		text += fmt.Sprintf("Group %d would go on from operation %d. To have that: --accept-loss\n", plan.Group, plan.Op)
	}
	_, err := fmt.Fprintf(a.Out, "\n%s", text)
	return err
}

// describeData describes the content of a directory for the plan.
func describeData(r *provision.ForcedReplica) string {
	text := "may lack something"
	switch {
	case r.Error != "":
		text = "cannot be used: " + r.Error
	case len(r.Damage) > 0:
		text = "damaged: " + strings.Join(r.Damage, "; ")
	case r.Whole:
		text = "whole"
	}
	if !r.Member {
		text = r.Standing + ": " + text
	}
	if r.Witness {
		text = "a log without a state: " + text
	}
	if len(r.Forced) > 0 {
		text += ", was forced"
	}
	return text
}

// describeAction says what will happen to a directory.
func describeAction(plan *provision.Forcing, r *provision.ForcedReplica) string {
	switch {
	case !r.Member:
		return "is left alone"
	case !plan.Needed:
		return "as it is"
	case r.Nothing:
		return "starts with nothing"
	case r.Chosen:
		return "starts from it"
	default:
		return "recovers"
	}
}
