package admincmd

import (
	"context"
	"fmt"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/viewline/viewline/cmd/viewline/internal/cli"
	"github.com/viewline/viewline/internal/admin/operator"
)

func (a *app) transferCommand() *cobra.Command {
	return &cobra.Command{
		Use: "transfer GROUP REPLICA", Short: "Transfer the primary role of a group to another replica",
		Long: `Transfer the primary role of a group to another replica. GROUP is a shard number or "coordinator".
REPLICA is a replica number, or 0 for the most up-to-date replica.

The primary first completes the requests in flight and redirects later ones, so no request fails. If
the target lags too far behind, the transfer is refused and the primary keeps its role. A node does
this automatically when it receives SIGTERM.

The choice lasts until the group next changes its primary or its members, for example after a fault,
a restart, a drain or a join. Meanwhile the planner does not move this primary for load. If the former
primary's node has no primary left, the planner also sends it none for that time, unless it restarts.
An election can select any member.`,
		Args: cobra.ExactArgs(2),
		RunE: func(cmd *cobra.Command, arguments []string) error {
			if _, err := cli.ParseGroup(arguments[0]); err != nil { // withGroups would take "" as all groups
				return err
			}
			replica, err := strconv.ParseUint(arguments[1], 10, 32)
			if err != nil {
				return cli.Usagef("invalid replica %q: must be a replica number, or 0 for the most up-to-date one", arguments[1])
			}
			return a.withGroups(cmd, arguments[0], func(ctx context.Context, groups []operator.Group) error {
				result, err := operator.Transfer(ctx, groups[0], uint32(replica), a.DialOptions...)
				if err != nil {
					return err
				}
				a.confirmTransfer(ctx, groups[0], result)
				if a.Output == "json" {
					return a.WriteJSON(result)
				}
				_, err = fmt.Fprintf(a.Out, "replica %d is the primary of view %d\n", result.Primary, result.View)
				return err
			})
		},
	}
}

// confirmTransfer says how long a transfer lasts. The transfer has succeeded, so a failure is only a warning.
func (a *app) confirmTransfer(ctx context.Context, group operator.Group, result operator.TransferResult) {
	if err := operator.ConfirmTransfer(ctx, group, result, a.DialOptions...); err != nil {
		fmt.Fprintf(a.Err, "warning: the choice may not last: %v\n", err)
		return
	}
	fmt.Fprintln(a.Err,
		"The choice lasts until the primary fails, restarts or is drained, or the group's members change.")
}
