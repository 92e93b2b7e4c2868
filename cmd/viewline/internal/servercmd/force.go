package servercmd

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/viewline/viewline/cmd/viewline/internal/cli"
	"github.com/viewline/viewline/internal/base/text/groupname"
	"github.com/viewline/viewline/internal/node/provision"
)

// errNotForced means that force is needed, but --accept-loss was not given.
var errNotForced = cli.NewError(cli.ExitRefused, "nothing was changed", "review the possible data loss; to proceed, pass --accept-loss")

func (a *app) forceCommand() *cobra.Command {
	var accept bool
	command := &cobra.Command{
		Use: "force NODE...", Short: "Force a group to restart after losing its quorum (may lose data)",
		Long: `Force a group to restart from its surviving data. This is the last resort for a group that stays
down because more than a minority of its replicas may have lost acknowledged operations: all of them
crashed at once with async or memory durability, or too many disks are damaged. Stop all nodes of
the group, and pass the directory (with node.toml) of every surviving one, at least f+1 of 2f+1.
For nodes of viewline start, pass their --dir instead: the command then handles all of their groups.

The newest epoch in these directories determines the membership. Other replicas, and earlier
incarnations of members, are not changed. A witness counts towards f+1, but at least one replica
with a full state is required.

Without --accept-loss, the command shows what each directory contains and what may be lost, and
changes nothing. With it, the f+1 most up-to-date replicas are marked to start from their own data.
Then start all nodes; the others recover from the marked replicas. The mark is permanent, and
appears in the file FORCED, in the node's log and in viewline status. The command is idempotent.`,
		Args: cobra.MinimumNArgs(1),
		RunE: func(cmd *cobra.Command, arguments []string) error {
			a.WarnOfIgnoredVariables(cmd.Flags())
			return a.force(arguments, accept)
		},
	}
	command.Flags().BoolVar(&accept, "accept-loss", false, "proceed, and accept the possible data loss")
	cli.CommandLineOnly(command.Flags(), "accept-loss")
	return command
}

// force changes nothing unless every group that the paths lead to has a plan.
func (a *app) force(paths []string, accept bool) (err error) {
	groups, wholeNodes, err := provision.ReplicasToForce(paths)
	if err != nil {
		return err
	}
	var plans []*provision.ForcePlan
	var needed []string
	for _, replicas := range groups {
		plan, failure := provision.PlanForce(replicas)
		if failure != nil && wholeNodes {
			failure = fmt.Errorf("%s: %w", strings.Join(replicas, ", "), failure)
		}
		if failure != nil {
			return failure
		}
		defer func() { err = errors.Join(err, plan.Close()) }()
		plans = append(plans, plan)
		if plan.Needed {
			needed = append(needed, fmt.Sprint("group ", plan.Group))
		}
	}
	changed := accept && len(needed) > 0
	if changed {
		for _, plan := range plans {
			if err := plan.Execute(time.Now()); err != nil {
				return err
			}
		}
	}
	if err := a.writeForcePlans(plans, wholeNodes, changed); err != nil || accept || len(needed) == 0 {
		return err
	}
	return fmt.Errorf("%w: %s can be forced, with the possible data loss shown above",
		errNotForced, strings.Join(needed, ", "))
}

func (a *app) writeForcePlans(plans []*provision.ForcePlan, wholeNodes, changed bool) error {
	switch {
	case a.Output == "json" && wholeNodes:
		return a.WriteJSON(map[string]any{"plans": plans, "changed": changed})
	case a.Output == "json":
		return a.WriteJSON(map[string]any{"plan": plans[0], "changed": changed})
	case !wholeNodes:
		return a.writeForcePlan(plans[0], changed)
	}
	for _, plan := range plans {
		fmt.Fprintf(a.Out, "== %s\n", groupname.Label(plan.Group))
		if err := a.writeForcePlan(plan, changed); err != nil {
			return err
		}
	}
	return nil
}

func (a *app) writeForcePlan(plan *provision.ForcePlan, changed bool) error {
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
		text = "Enough of these replicas are intact for the group to start without force. Nothing was changed.\n"
	case changed:
		text += fmt.Sprintf("Done: group %d continues from operation %d. Start all of its nodes.\n", plan.Group, plan.Op)
	default:
		text += fmt.Sprintf("Group %d would continue from operation %d. To proceed, pass --accept-loss.\n", plan.Group, plan.Op)
	}
	_, err := fmt.Fprintf(a.Out, "\n%s", text)
	return err
}

// describeData returns the HOLDS column: the condition of a replica's data.
func describeData(r *provision.ForcedReplica) string {
	text := "may be incomplete"
	switch {
	case r.Error != "":
		text = "cannot be used: " + r.Error
	case len(r.Damage) > 0:
		text = "damaged: " + strings.Join(r.Damage, "; ")
	case r.Whole:
		text = "intact"
	}
	if !r.Member {
		text = r.Standing + ": " + text
	}
	if r.Witness {
		text = "witness: " + text
	}
	if len(r.Forced) > 0 {
		text += ", was forced"
	}
	return text
}

// describeAction returns the THEN column: what the replica does after the group is forced.
func describeAction(plan *provision.ForcePlan, r *provision.ForcedReplica) string {
	switch {
	case !r.Member:
		return "is not changed"
	case !plan.Needed:
		return "starts normally"
	case r.Nothing, r.Chosen && plan.Op == 0:
		return "starts empty"
	case r.Chosen:
		return "starts from its data"
	default:
		return "recovers"
	}
}
