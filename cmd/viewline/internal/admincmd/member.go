package admincmd

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/viewline/viewline/cmd/viewline/internal/cli"
	"github.com/viewline/viewline/internal/admin/operator"
	"github.com/viewline/viewline/internal/base/text/groupname"
)

func (a *app) memberCommand() *cobra.Command {
	command := &cobra.Command{
		Use: "member", Short: "List and change the members of a group",
		Long: `List and change the members of a group while the cluster keeps serving. GROUP is a shard number or
"coordinator".

To add a replica, or to replace one with a new machine:

  viewline init --join 1 --address HOST:PORT         # on the new machine: creates its directory
  viewline node shard-1-4                            # catches up as a learner
  viewline member add --group 1 HOST:PORT            # or: member replace --group 1 3 HOST:PORT

Each command applies all of its changes atomically, once the new replicas have caught up. A change
that would leave the group without a quorum is refused; --dry-run previews it. Keep a removed
replica running until the command reports that it has left, then stop its node and delete its
directory. If the node also runs replicas of other groups, restart it without the removed replica's
--config. Dead replicas can be removed, and so can the primary, without transferring its role first;
the group is then briefly without a primary.

A member that has lost its disk rejoins under its own number: run init --join 1 --replica 3, then
member replace.

A member whose address has changed keeps its data. Update every occurrence of the address in its
node.toml, start it, and replace it with itself: member replace --group 1 3 NEWHOST:PORT. If all
nodes have moved at once, update every node.toml, start all nodes, and do this for one replica of
each group, the coordinator first. If a group's membership has changed before, start its nodes with
the others' new addresses in --peer 1=HOST:PORT,2=HOST:PORT, and replace all of its replicas. Only
viewline coordinator and viewline shardserver, which run one replica each, have that flag. None of
this is needed if HOST is a name and only its IP address changes.`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	command.AddCommand(a.memberListCommand(), a.memberAddCommand(), a.memberRemoveCommand(), a.memberReplaceCommand())
	return command
}

func (a *app) memberListCommand() *cobra.Command {
	var name string
	command := &cobra.Command{
		Use: "list", Short: "List the members of one group or of all groups",
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return a.withGroups(cmd, name, func(ctx context.Context, groups []operator.Group) error {
				var rows []memberRow
				for _, group := range groups {
					found, err := operator.FindMembers(ctx, group, a.DialOptions...)
					if err != nil {
						return err
					}
					rows = append(rows, memberRows(&found)...)
				}
				return a.writeMembers(rows)
			})
		},
	}
	command.Flags().StringVar(&name, "group", "", "shard number or \"coordinator\" (default: all groups) (VIEWLINE_GROUP)")
	return command
}

// memberRow is a row of `member list`.
type memberRow struct {
	Group uint32 `json:"group"`
	Epoch uint64 `json:"epoch"`
	operator.EpochMember
	Role   string `json:"role,omitempty"`
	Status string `json:"status"`
	Op     uint64 `json:"op"`
	Lag    uint64 `json:"lag"`
}

func memberRows(found *operator.Members) []memberRow {
	rows := make([]memberRow, len(found.Members))
	for i, member := range found.Members {
		r := found.Replicas[i]
		rows[i] = memberRow{found.Group, found.Epoch, member, r.Role, r.Status, r.Op, r.Lag}
		incarnation, responded := found.Incarnations[member.Replica]
		switch {
		case r.Error != "":
			rows[i].Status = "no answer"
		case responded && incarnation != member.Incarnation:
			rows[i].Status = fmt.Sprintf("another incarnation answers: %d", incarnation)
		case r.Failure != "":
			rows[i].Status += ": " + r.Failure
		case r.Serving:
			rows[i].Status += ", serving"
		}
	}
	return rows
}

func (a *app) writeMembers(members []memberRow) error {
	if a.Output == "json" {
		return a.WriteJSON(members)
	}
	rows := make([][]any, len(members))
	for i, m := range members {
		witness := "-"
		if m.Witness {
			witness = "witness"
		}
		rows[i] = []any{groupname.Label(m.Group), m.Epoch, m.Replica, m.Address, m.Incarnation, witness, cli.OrDash(m.Role), m.Status, m.Op, m.Lag}
	}
	return a.WriteTable([]string{"group", "epoch", "replica", "address", "incarnation", "witness", "role", "state", "op", "lag"}, rows)
}

// memberChangeCommand returns a subcommand that changes a group's membership. read parses the change from the
// arguments.
func (a *app) memberChangeCommand(use, short string, args cobra.PositionalArgs, read func([]string) (operator.Change, error)) *cobra.Command {
	var group string
	var dryRun bool
	command := &cobra.Command{
		Use: use, Short: short, Args: args,
		RunE: func(cmd *cobra.Command, arguments []string) error {
			change, err := read(arguments)
			if err == nil && group == "" {
				err = cli.Usagef("--group is required: a shard number or \"coordinator\"")
			}
			if err != nil {
				return err
			}
			return a.changeMembers(cmd.Context(), group, change, dryRun)
		},
	}
	command.Flags().StringVar(&group, "group", "", "shard number or \"coordinator\" (VIEWLINE_GROUP)")
	command.Flags().BoolVar(&dryRun, "dry-run", false, "show what would happen without changing anything (VIEWLINE_DRY_RUN)")
	return command
}

func (a *app) memberAddCommand() *cobra.Command {
	return a.memberChangeCommand("add --group GROUP ADDRESS...", "Add the replicas at these addresses to a group", cobra.MinimumNArgs(1),
		func(arguments []string) (operator.Change, error) {
			return operator.Change{Add: arguments}, checkAddresses(arguments)
		})
}

func (a *app) memberRemoveCommand() *cobra.Command {
	return a.memberChangeCommand("remove --group GROUP REPLICA...", "Remove replicas from a group", cobra.MinimumNArgs(1),
		func(arguments []string) (operator.Change, error) {
			replicas, err := parseReplicas(arguments)
			return operator.Change{Remove: replicas}, err
		})
}

func (a *app) memberReplaceCommand() *cobra.Command {
	return a.memberChangeCommand("replace --group GROUP REPLICA ADDRESS [REPLICA ADDRESS]...",
		"Replace a replica with a new one, or with itself after a disk or address change", requirePairs,
		func(arguments []string) (operator.Change, error) {
			var names, addresses []string
			for pair := range slices.Chunk(arguments, 2) {
				names, addresses = append(names, pair[0]), append(addresses, pair[1])
			}
			replicas, err := parseReplicas(names)
			if err == nil {
				err = checkAddresses(addresses)
			}
			return operator.Change{Add: addresses, Remove: replicas, AllowSameID: true}, err
		})
}

// requirePairs accepts a positive, even number of arguments.
func requirePairs(_ *cobra.Command, arguments []string) error {
	if len(arguments) == 0 || len(arguments)%2 != 0 {
		return errors.New("the arguments are not pairs")
	}
	return nil
}

// checkAddresses returns an error for an invalid node address.
func checkAddresses(arguments []string) error {
	for _, argument := range arguments {
		host, port, err := net.SplitHostPort(argument)
		if number, bad := strconv.ParseUint(port, 10, 16); err != nil || host == "" || bad != nil || number == 0 {
			return cli.Usagef("invalid node address %q: must be HOST:PORT", argument)
		}
	}
	return nil
}

func parseReplicas(arguments []string) ([]uint32, error) {
	var replicas []uint32
	for _, argument := range arguments {
		number, err := strconv.ParseUint(argument, 10, 32)
		if err != nil || number == 0 {
			return nil, cli.Usagef("invalid replica %q: must be a replica number", argument)
		}
		if slices.Contains(replicas, uint32(number)) {
			return nil, cli.Usagef("replica %d is listed twice", number)
		}
		replicas = append(replicas, uint32(number))
	}
	return replicas, nil
}

func (a *app) changeMembers(ctx context.Context, name string, change operator.Change, dryRun bool) (err error) {
	defer func() {
		if !errors.Is(err, operator.ErrChangeUnknown) {
			err = cli.Interrupted(ctx, err, "nothing was changed")
		}
	}()
	if err := a.PrepareConnection(change.Add...); err != nil {
		return err
	}
	bounded, cancel := a.WithTimeout(ctx)
	defer cancel()
	groups, err := a.selectGroups(bounded, name)
	if err != nil {
		return err
	}
	progress := a.Progress()
	result, err := operator.ChangeMembers(bounded, groups[0], change, operator.ChangeOptions{
		Dial: a.DialOptions, DryRun: dryRun, Progress: func(report []operator.ReplicaReport, reason error) { progress.Show("%s", describeWait(report, reason)) },
	})
	progress.Clear()
	if result.Advice != "" {
		fmt.Fprintf(a.Err, "note: %s\n", result.Advice)
	}
	if errors.Is(err, operator.ErrUnsettled) { // the change has committed nevertheless
		fmt.Fprintf(a.Err, "note: %v; see: viewline member list --group %s\n", err, name)
		err = nil
	}
	if err != nil && !(dryRun && len(result.Report) > 0) {
		return err
	}
	return errors.Join(a.writeChanged(&result, err), err)
}

// describeWait returns a progress line that says what a membership change is waiting for.
func describeWait(report []operator.ReplicaReport, reason error) string {
	var parts []string
	for _, row := range report {
		switch {
		case row.Was && row.Ready || !row.Will:
		case !row.Heard:
			parts = append(parts, fmt.Sprintf("replica %d is not responding", row.Replica))
		default:
			parts = append(parts, fmt.Sprintf("replica %d is %d operations behind", row.Replica, row.Lag))
		}
	}
	if len(parts) == 0 && reason != nil {
		parts = append(parts, reason.Error())
	}
	return "waiting: " + strings.Join(parts, ", ")
}

func (a *app) writeChanged(result *operator.ChangeResult, refusal error) error {
	if a.Output == "json" {
		return a.WriteJSON(result)
	}
	if result.DryRun {
		return a.writeDryRun(result, refusal)
	}
	ids := make([]uint32, len(result.Members))
	for i, member := range result.Members {
		ids[i] = member.Replica
	}
	text := fmt.Sprintf("epoch %d of %s has started with members %s", result.Epoch, groupname.Label(result.Group), joinReplicas(ids))
	if result.Primary != 0 {
		text += fmt.Sprintf("; replica %d is serving", result.Primary)
	}
	text += "\n"
	for _, replica := range result.Left {
		text += fmt.Sprintf("replica %d has left: stop it and delete its directory; restart its node without it if that has other replicas\n", replica)
	}
	for _, replica := range result.Silent {
		text += fmt.Sprintf("replica %d is unreachable and no longer needed: you can delete its directory\n", replica)
	}
	_, err := fmt.Fprint(a.Out, text)
	return err
}

// writeDryRun prints the result of a dry run.
func (a *app) writeDryRun(result *operator.ChangeResult, refusal error) error {
	rows := make([][]any, len(result.Report))
	for i, r := range result.Report {
		part := "stays"
		switch {
		case !r.Was:
			part = "joins"
		case !r.Will:
			part = "leaves"
		}
		rows[i] = []any{r.Replica, r.Address, part, yesNo(r.Heard), r.Op, r.Lag, yesNo(r.Ready)}
	}
	if err := a.WriteTable([]string{"replica", "address", "part", "heard", "op", "lag", "ready"}, rows); err != nil {
		return err
	}
	verdict := fmt.Sprintf("epoch %d would start; nothing was changed", result.Epoch)
	if refusal != nil {
		verdict = "the change would be refused now"
	}
	_, err := fmt.Fprintf(a.Out, "\n%s\n", verdict)
	return err
}

func yesNo(value bool) string {
	if value {
		return "yes"
	}
	return "no"
}

// joinReplicas lists replica numbers in a sentence.
func joinReplicas(replicas []uint32) string {
	names := make([]string, len(replicas))
	for i, replica := range replicas {
		names[i] = strconv.FormatUint(uint64(replica), 10)
	}
	return strings.Join(names, ", ")
}
