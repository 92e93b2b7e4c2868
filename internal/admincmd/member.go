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

	"github.com/viewline/viewline/internal/cli"
	"github.com/viewline/viewline/internal/operator"
)

func (a *app) memberCommand() *cobra.Command {
	command := &cobra.Command{
		Use: "member", GroupID: "run", Short: "Show and change the members of a group, while it serves",
		Long: `Show and change the members of a group, while the cluster serves. A group is a shard, by its number, or the coordinator.

To add a replica, or to put a new machine in the place of one:

  viewline init --join 1 --address HOST:PORT        # on its machine: makes the node's directory
  viewline shardserver --config shard-1-4/node.toml # copies the data; not a member yet
  viewline member add --group 1 HOST:PORT           # or: member replace --group 1 3 HOST:PORT

A command makes all its changes in one step, when the new replicas have caught up. It is refused if the group would have no
quorum afterwards; --dry-run shows what would happen. A removed replica is needed until the command says that it has left;
then stop its node and delete its directory. If the node has replicas of other groups too, start it again without that one's
--config. Dead replicas can be removed too, and so can the primary: the group is then without one for a short time. There is
no need to hand its role over first.

A member whose disk was lost comes back under its own number: init --join 1 --replica 3, then replace.

A member whose address has changed keeps its data: in its node.toml replace the old address by the new one everywhere, start it,
and replace it by itself (member replace --group 1 3 NEWHOST:PORT). Where all nodes have moved at once, write the new addresses into
every node.toml, start all, and do the same for one replica of each group, the coordinator first. In a group whose members
had been changed before, each node needs the others' new addresses from --peer 1=HOST:PORT,2=HOST:PORT until then, and
replace those of all its replicas. A HOST may be a name: then none of this is needed when its address changes.`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	command.AddCommand(a.memberListCommand(), a.memberAddCommand(), a.memberRemoveCommand(), a.memberReplaceCommand())
	return command
}

func (a *app) memberListCommand() *cobra.Command {
	var name string
	command := &cobra.Command{
		Use: "list", Short: "Show the members of a group, or of all",
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) (err error) {
			defer func() { err = cli.InterruptedRequest(cmd.Context(), err) }()
			ctx, cancel := a.WithTimeout(cmd.Context())
			defer cancel()
			groups, err := a.selectGroups(ctx, name)
			if err != nil {
				return err
			}
			var rows []memberRow
			for _, group := range groups {
				found, err := operator.FindMembers(ctx, group, a.DialOptions...)
				if err != nil {
					return err
				}
				rows = append(rows, memberRows(&found)...)
			}
			return a.writeMembers(rows)
		},
	}
	command.Flags().StringVar(&name, "group", "", "a shard's number, or coordinator; default: all (VIEWLINE_GROUP)")
	return command
}

// memberRow is a member in a list.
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
		life, answered := found.Lives[member.Replica]
		switch {
		case r.Error != "":
			rows[i].Status = "no answer"
		case answered && life != member.Incarnation:
			rows[i].Status = fmt.Sprintf("another incarnation answers: %d", life)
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
		rows[i] = []any{cli.GroupTitle(m.Group), m.Epoch, m.Replica, m.Address, m.Incarnation, witness, cli.OrDash(m.Role), m.Status, m.Op, m.Lag}
	}
	return a.WriteTable([]string{"group", "epoch", "replica", "address", "incarnation", "witness", "role", "state", "op", "lag"}, rows)
}

// memberChangeCommand returns a command that changes members; read derives the change from the arguments.
func (a *app) memberChangeCommand(use, short string, args cobra.PositionalArgs, read func([]string) (operator.Changing, error)) *cobra.Command {
	var group string
	var dryRun bool
	command := &cobra.Command{
		Use: use, Short: short, Args: args,
		RunE: func(cmd *cobra.Command, arguments []string) error {
			changing, err := read(arguments)
			if err == nil && group == "" {
				err = cli.Usagef("--group is missing: a shard's number, or coordinator")
			}
			if err != nil {
				return err
			}
			return a.changeMembers(cmd.Context(), group, changing, dryRun)
		},
	}
	command.Flags().StringVar(&group, "group", "", "a shard's number, or coordinator (VIEWLINE_GROUP)")
	command.Flags().BoolVar(&dryRun, "dry-run", false, "change nothing, and show what would happen (VIEWLINE_DRY_RUN)")
	return command
}

func (a *app) memberAddCommand() *cobra.Command {
	return a.memberChangeCommand("add --group GROUP ADDRESS...", "Make the nodes at these addresses members", cobra.MinimumNArgs(1),
		func(arguments []string) (operator.Changing, error) {
			return operator.Changing{Add: arguments}, checkAddresses(arguments)
		})
}

func (a *app) memberRemoveCommand() *cobra.Command {
	return a.memberChangeCommand("remove --group GROUP REPLICA...", "Remove these replicas from the group", cobra.MinimumNArgs(1),
		func(arguments []string) (operator.Changing, error) {
			replicas, err := parseReplicas(arguments)
			return operator.Changing{Remove: replicas}, err
		})
}

func (a *app) memberReplaceCommand() *cobra.Command {
	return a.memberChangeCommand("replace --group GROUP REPLICA ADDRESS [REPLICA ADDRESS]...",
		"Replace a replica by the node at an address: a new replica, or the same one with a new disk or address", requirePairs,
		func(arguments []string) (operator.Changing, error) {
			var names, addresses []string
			for pair := range slices.Chunk(arguments, 2) {
				names, addresses = append(names, pair[0]), append(addresses, pair[1])
			}
			replicas, err := parseReplicas(names)
			if err == nil {
				err = checkAddresses(addresses)
			}
			return operator.Changing{Add: addresses, Remove: replicas, Return: true}, err
		})
}

// requirePairs accepts two arguments, or a multiple of two.
func requirePairs(_ *cobra.Command, arguments []string) error {
	if len(arguments) == 0 || len(arguments)%2 != 0 {
		return errors.New("no pairs")
	}
	return nil
}

// checkAddresses returns an error for an invalid node address.
func checkAddresses(arguments []string) error {
	for _, argument := range arguments {
		host, port, err := net.SplitHostPort(argument)
		if number, bad := strconv.ParseUint(port, 10, 16); err != nil || host == "" || bad != nil || number == 0 {
			return cli.Usagef("the address of the node is %q, need HOST:PORT", argument)
		}
	}
	return nil
}

func parseReplicas(arguments []string) ([]uint32, error) {
	var replicas []uint32
	for _, argument := range arguments {
		number, err := strconv.ParseUint(argument, 10, 32)
		if err != nil || number == 0 {
			return nil, cli.Usagef("the replica is %q, need its number", argument)
		}
		if slices.Contains(replicas, uint32(number)) {
			return nil, cli.Usagef("replica %d is named twice", number)
		}
		replicas = append(replicas, uint32(number))
	}
	return replicas, nil
}

func (a *app) changeMembers(ctx context.Context, name string, changing operator.Changing, dryRun bool) (err error) {
	defer func() {
		if !errors.Is(err, operator.ErrChangeUnknown) {
			err = cli.Interrupted(ctx, err, "nothing was changed")
		}
	}()
	if err := a.PrepareConnection(changing.Add...); err != nil {
		return err
	}
	limited, cancel := a.WithTimeout(ctx)
	defer cancel()
	groups, err := a.selectGroups(limited, name)
	if err != nil {
		return err
	}
	shown := a.Progress()
	done, err := operator.ChangeMembers(limited, groups[0], changing, operator.ChangeOptions{
		Dial: a.DialOptions, DryRun: dryRun, Progress: func(report []operator.ReplicaReport, why error) { shown.Show("%s", describeWait(report, why)) },
	})
	shown.Clear()
	if done.Advice != "" {
		fmt.Fprintf(a.Err, "note: %s\n", done.Advice)
	}
	if errors.Is(err, operator.ErrUnsettled) { // the change was made nevertheless
		fmt.Fprintf(a.Err, "note: %v; see: viewline member list --group %s\n", err, name)
		err = nil
	}
	if err != nil && !(dryRun && len(done.Report) > 0) {
		return err
	}
	return errors.Join(a.writeChanged(&done, err), err)
}

// describeWait returns one line that says what prevents a change.
func describeWait(report []operator.ReplicaReport, why error) string {
	var parts []string
	for _, row := range report {
		switch {
		case row.Was && row.Ready || !row.Will:
		case !row.Heard:
			parts = append(parts, fmt.Sprintf("replica %d is not heard", row.Replica))
		default:
			parts = append(parts, fmt.Sprintf("replica %d lacks %d operations", row.Replica, row.Lag))
		}
	}
	if len(parts) == 0 && why != nil {
		parts = append(parts, why.Error())
	}
	return "waiting: " + strings.Join(parts, ", ")
}

func (a *app) writeChanged(done *operator.Changed, refusal error) error {
	if a.Output == "json" {
		return a.WriteJSON(done)
	}
	if done.DryRun {
		return a.writeDryRun(done, refusal)
	}
	ids := make([]uint32, len(done.Members))
	for i, member := range done.Members {
		ids[i] = member.Replica
	}
	text := fmt.Sprintf("epoch %d of %s has begun; its members: %s", done.Epoch, cli.GroupTitle(done.Group), joinReplicas(ids))
	if done.Primary != 0 {
		text += fmt.Sprintf("; replica %d serves", done.Primary)
	}
	text += "\n"
	for _, replica := range done.Left {
		text += fmt.Sprintf("replica %d has left: its node can be stopped, and its directory deleted\n", replica)
	}
	for _, replica := range done.Silent {
		text += fmt.Sprintf("replica %d does not answer, and is not needed: its directory can be deleted\n", replica)
	}
	_, err := fmt.Fprint(a.Out, text)
	return err
}

// writeDryRun prints the result of a dry run.
func (a *app) writeDryRun(done *operator.Changed, refusal error) error {
	rows := make([][]any, len(done.Report))
	for i, r := range done.Report {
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
	verdict := fmt.Sprintf("epoch %d would begin; nothing was changed", done.Epoch)
	if refusal != nil {
		verdict = "it would be refused now"
	}
	_, err := fmt.Fprintf(a.Out, "\n%s\n", verdict)
	return err
}

func yesNo(it bool) string {
	if it {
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
