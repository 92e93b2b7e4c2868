package admincmd

import (
	"context"
	"fmt"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/viewline/viewline/cmd/viewline/internal/cli"
	"github.com/viewline/viewline/internal/operator"
)

func (a *app) transferCommand() *cobra.Command {
	return &cobra.Command{
		Use: "transfer GROUP REPLICA", Short: "Transfer the primary role of a group to another replica",
		Long: `Transfer the primary role of a group to another replica. GROUP is a shard number or "coordinator".
REPLICA is a replica number, or 0 for the most up-to-date replica.

The primary first completes the requests in flight and redirects later ones, so no request fails. If
the target lags too far behind, the transfer is refused and the primary keeps its role. A node does
this automatically when it receives SIGTERM.`,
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
				if a.Output == "json" {
					return a.WriteJSON(result)
				}
				_, err = fmt.Fprintf(a.Out, "replica %d is the primary of view %d\n", result.Primary, result.View)
				return err
			})
		},
	}
}
