// Package admincmd implements the commands that inspect and manage a cluster: status, health, nodes, plan, shard, txns,
// hot, trace, member, transfer, upgrade, user, cert, backup, restore and revert. Each has a file of its name. They
// parse flags and print results; the work is in internal/admin/operator, internal/parts/access/certs,
// internal/admin/backup and package revert.
package admincmd

import (
	"context"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/viewline/viewline/cmd/viewline/internal/cli"
	"github.com/viewline/viewline/internal/admin/operator"
)

// app adds this package's commands to the shared state.
type app struct{ *cli.App }

// Commands returns the commands of this package.
func Commands(shared *cli.App) []*cobra.Command {
	a := &app{shared}
	return []*cobra.Command{
		a.statusCommand(),
		a.healthCommand(),
		a.nodesCommand(),
		a.planCommand(),
		a.shardCommand(),
		a.transferCommand(),
		a.memberCommand(),
		a.userCommand(),
		a.upgradeCommand(),
		a.certCommand(),
		a.backupCommand(),
		a.restoreCommand(),
		a.revertCommand(),
		a.txnsCommand(),
		a.hotCommand(),
		a.traceCommand(),
	}
}

// withGroups calls use with the result of selectGroups. --timeout limits both.
func (a *app) withGroups(cmd *cobra.Command, name string, use func(context.Context, []operator.Group) error) (err error) {
	defer func() { err = cli.InterruptedRequest(cmd.Context(), err) }()
	ctx, cancel := a.WithTimeout(cmd.Context())
	defer cancel()
	groups, err := a.selectGroups(ctx, name)
	if err != nil {
		return err
	}
	return use(ctx, groups)
}

// selectGroups returns the group with a name from the command line, or all groups if the name is empty.
func (a *app) selectGroups(ctx context.Context, name string) ([]operator.Group, error) {
	if name == "" {
		return a.Groups(ctx)
	}
	id, err := cli.ParseGroup(name)
	if err != nil {
		return nil, err
	}
	groups, err := a.Groups(ctx)
	if err != nil {
		return nil, err
	}
	return onlyGroup(groups, id)
}

// onlyGroup returns the group with an ID, or an error if the cluster has none.
func onlyGroup(groups []operator.Group, id uint32) ([]operator.Group, error) {
	at := slices.IndexFunc(groups, func(g operator.Group) bool { return g.ID == id })
	if at < 0 {
		return nil, cli.NewError(cli.ExitRefused, fmt.Sprintf("the cluster has no shard %d", id), "list the shards with: viewline status")
	}
	return groups[at : at+1], nil
}
