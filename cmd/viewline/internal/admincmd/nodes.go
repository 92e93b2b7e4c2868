package admincmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/viewline/viewline/cmd/viewline/internal/cli"
	"github.com/viewline/viewline/internal/admin/operator"
	"github.com/viewline/viewline/internal/parts/plan/planwire"
	"github.com/viewline/viewline/manage"
)

func (a *app) nodesCommand() *cobra.Command {
	list := func(cmd *cobra.Command, _ []string) error {
		return a.withManager(cmd, func(ctx context.Context, c *manage.Client) error {
			status, err := c.Status(ctx)
			if err != nil {
				return err
			}
			return a.writeNodes(ctx, status)
		})
	}
	command := &cobra.Command{
		Use: "nodes", Short: "List, drain, hold, stop and remove the nodes that have joined",
		Long: `List the nodes that have joined with viewline start --join, or change one. NODE is an address or an id.

A node is suspect when its heartbeats stop, and dead when it has been suspect for the --dead-after of
viewline plan. The replicas of a dead node are rebuilt on other nodes. LOAD is the requests per second
that a node's primaries serve. MEMORY is the data of its replicas, and RSS the memory of its process.
CPU is relative to one core. A refused change exits with code 3.`,
		Args: cli.RejectUnknownCommand, RunE: list,
	}
	command.AddCommand(
		&cobra.Command{Use: "list", Short: "List the nodes", Long: "List the nodes, like viewline nodes without a command.", Args: cobra.NoArgs, RunE: list},
		a.drainCommand(), a.holdCommand(), a.stopCommand(), a.removeNodeCommand(), a.joinTokenCommand())
	return command
}

// withManager connects a client and calls use. --timeout limits both.
func (a *app) withManager(cmd *cobra.Command, use func(context.Context, *manage.Client) error) (err error) {
	defer func() {
		err = cli.Interrupted(cmd.Context(), err, "a change that was accepted continues; see viewline plan")
	}()
	ctx, cancel := a.WithTimeout(cmd.Context())
	defer cancel()
	c, err := a.DialManager(ctx)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, c.Close()) }()
	return use(ctx, c)
}

// nodeChange is a command that changes one node or, for a drain, a comma-separated list.
type nodeChange struct {
	options manage.ChangeOptions
	// run returns the status after the change, and a sentence about it.
	run func(ctx context.Context, c *manage.Client, node string) (*manage.Status, string, error)
}

func (a *app) changeNodeCommand(command *cobra.Command, change *nodeChange) *cobra.Command {
	command.Args = cobra.ExactArgs(1)
	command.RunE = func(cmd *cobra.Command, arguments []string) error {
		return a.withManager(cmd, func(ctx context.Context, c *manage.Client) error {
			for i := range arguments {
				arguments[i] = strings.TrimSpace(arguments[i])
			}
			status, sentence, err := change.run(ctx, c, strings.Join(arguments, ","))
			switch {
			case err != nil:
				return err
			case a.Output == "json":
				return a.WriteJSON(status)
			case change.options.DryRun:
				fmt.Fprintln(a.Out, "This is allowed; nothing was changed. The plan would be:")
				return a.writeSteps(status)
			}
			_, err = fmt.Fprintln(a.Out, a.WithProgramName(sentence))
			return err
		})
	}
	command.Flags().BoolVar(&change.options.DryRun, "dry-run", false, "check the change and show the plan that would follow, but change nothing (VIEWLINE_DRY_RUN)")
	return command
}

func (c *nodeChange) addForce(command *cobra.Command) {
	command.Flags().BoolVar(&c.options.Force, "force", false, "proceed even if a group has no healthy majority without the node")
	cli.CommandLineOnly(command.Flags(), "force")
}

// nodeOperation is manage.Client.Stop or Remove.
type nodeOperation func(context.Context, string, manage.ChangeOptions) (*manage.Status, error)

// warnOfForce says what a forced change puts at risk, before it is made. The change itself reports any other error.
func (a *app) warnOfForce(ctx context.Context, change nodeOperation, node string, o manage.ChangeOptions, loss string) {
	if !o.Force {
		return
	}
	_, err := change(ctx, node, manage.ChangeOptions{DryRun: true})
	if errors.Is(err, manage.ErrRefused) && planwire.NeedsNodeForMajority(err) {
		fmt.Fprintf(a.Err, "warning: %s; %s\n", strings.TrimPrefix(err.Error(), manage.ErrRefused.Error()+": "), loss)
	}
}

func (a *app) drainCommand() *cobra.Command {
	var cancel, noWait bool
	change := &nodeChange{}
	command := a.changeNodeCommand(&cobra.Command{
		Use: "drain NODE...", Short: "Move all replicas off nodes",
		Long: `Move all primaries and replicas off the nodes, and wait until they can be switched off. Name all nodes
that will leave, so that no replica is copied twice. If some replica has no other node to go to, none
of the drains begins. Interrupting the command does not stop them, and --timeout does not limit the wait.`,
	}, change)
	command.Args = cobra.MinimumNArgs(1)
	change.run = func(ctx context.Context, c *manage.Client, list string) (*manage.Status, string, error) {
		nodes := strings.Split(list, ",")
		forEach := func(format string) string {
			var lines []string
			for _, node := range nodes {
				lines = append(lines, fmt.Sprintf(format, node))
			}
			return strings.Join(lines, "\n")
		}
		if cancel {
			status, err := c.CancelDrain(ctx, list, change.options)
			return status, forEach("%s can get replicas again."), err
		}
		status, err := c.Drain(ctx, list, change.options)
		warned := a.warnOfZones(status)
		if err != nil || noWait || change.options.DryRun {
			return status, forEach("%s is draining.") + " To see the progress: viewline plan", err
		}
		var ids []string
		for _, node := range nodes {
			ids = append(ids, status.Node(node).ID)
		}
		status, err = a.awaitDrained(command.Context(), c, ids)
		if !warned { // a node in the right zone may have lacked room
			a.warnOfZones(status)
		}
		const drained = "%s has no replicas, and can be switched off. To forget it: viewline nodes remove %[1]s"
		return status, forEach(drained), err
	}
	command.Flags().BoolVar(&cancel, "cancel", false, "end the drain, so that the node can get replicas again")
	command.Flags().BoolVar(&noWait, "no-wait", false, "return once the drain has begun (VIEWLINE_NO_WAIT)")
	cli.CommandLineOnly(command.Flags(), "cancel")
	return command
}

func (a *app) awaitDrained(ctx context.Context, c *manage.Client, ids []string) (*manage.Status, error) {
	canceled := func(s *manage.Status) bool {
		return slices.ContainsFunc(ids, func(id string) bool { return s.Node(id) != nil && !s.Node(id).Draining })
	}
	remaining := func(s *manage.Status) string {
		var parts []string
		for _, id := range ids {
			if n := s.Node(id); n != nil && n.Replicas > 0 {
				parts = append(parts, fmt.Sprintf("draining %s: %d replicas left", n.Address, n.Replicas))
			}
		}
		return strings.Join(parts, "; ")
	}
	done := func(s *manage.Status) bool { return canceled(s) || remaining(s) == "" }
	status, err := a.awaitPlan(ctx, c, done, remaining)
	if err == nil && canceled(status) {
		return nil, fmt.Errorf("%w: the drain was canceled", manage.ErrRefused)
	}
	return status, err
}

func (a *app) holdCommand() *cobra.Command {
	var duration time.Duration
	change := &nodeChange{}
	command := a.changeNodeCommand(&cobra.Command{
		Use: "hold NODE", Short: "Keep a node's replicas in place during maintenance",
		Long: "Keep a silent node from being declared dead for a time, so that its replicas are not rebuilt elsewhere.",
	}, change)
	change.run = func(ctx context.Context, c *manage.Client, node string) (*manage.Status, string, error) {
		status, err := c.Hold(ctx, node, duration, change.options)
		if duration == 0 {
			return status, node + " is no longer held.", err
		}
		return status, fmt.Sprintf("%s is held for %v.", node, duration), err
	}
	command.Flags().DurationVar(&duration, "for", time.Hour, "duration of the hold, at most 720h; 0 ends a hold")
	cli.CommandLineOnly(command.Flags(), "for")
	return command
}

func (a *app) stopCommand() *cobra.Command {
	change := &nodeChange{}
	command := a.changeNodeCommand(&cobra.Command{
		Use: "stop NODE", Short: "Shut a node down gracefully",
		Long: `Shut a node down as SIGTERM does, unless a group needs it for its majority. The node keeps its
replicas until it is dead; for a longer absence, hold it first.

A container engine, such as Docker or Kubernetes, or a service manager may restart the node at once.
To keep such a node down, check with --dry-run that no group needs it, and stop it there instead.`,
	}, change)
	change.run = func(ctx context.Context, c *manage.Client, node string) (*manage.Status, string, error) {
		a.warnOfForce(ctx, c.Stop, node, change.options, "they stop serving until it returns")
		status, err := c.Stop(ctx, node, change.options)
		if err == nil && hasZones(status) && status.Node(node) != nil && status.Node(node).Replicas > 0 {
			fmt.Fprintf(a.Err, "warning: until %s returns, the cluster may not survive the loss of another zone\n", node)
		}
		const restart = "A container engine or service manager may restart it at once; to keep it down, stop it there."
		return status, node + " has stopped.\n" + restart, err
	}
	change.addForce(command)
	return command
}

func (a *app) removeNodeCommand() *cobra.Command {
	change := &nodeChange{}
	command := a.changeNodeCommand(&cobra.Command{
		Use: "remove NODE", Short: "Remove a drained or failed node permanently",
		Long: `Remove a node that is not up, or has no data that a group needs: it is drained, or its replicas have
failed or are not members yet. Its replicas are rebuilt elsewhere at once. If it is running, it exits.
Its directory can never join again, but the machine can with an empty one.`,
	}, change)
	change.run = func(ctx context.Context, c *manage.Client, node string) (*manage.Status, string, error) {
		a.warnOfForce(ctx, c.Remove, node, change.options,
			"its replicas can never return, so these groups lose their data unless enough of their other members do")
		status, err := c.Remove(ctx, node, change.options)
		a.warnOfZones(status)
		return status, node + " is removed.", err
	}
	change.addForce(command)
	return command
}

func (a *app) writeNodes(ctx context.Context, status *manage.Status) error {
	if a.Output == "json" {
		return a.WriteJSON(status)
	}
	var up []string
	for _, n := range status.Nodes {
		if n.Health == manage.Up {
			up = append(up, n.Address)
		}
	}
	usages := operator.MeasureUsage(ctx, up, a.DialOptions...)
	var rows [][]any
	notes := ""
	for _, n := range status.Nodes {
		memory := cli.FormatBytes(int64(n.DataBytes))
		if n.MemoryBytes > 0 {
			memory += " of " + cli.FormatBytes(int64(n.MemoryBytes))
		}
		var usage operator.Usage
		if !n.Displaced { // or else another node has its address
			usage = usages[n.Address]
		}
		row := []any{n.ID, n.Address, n.Zone, nodeState(&n), n.Replicas, n.Primaries, n.Load, memory}
		rows = append(rows, append(append(row, usageCells(usage)...), formatBytes(n.Bytes)))
		if n.Problem != "" {
			notes += fmt.Sprintf("%s: %s\n", n.Address, n.Problem)
		}
	}
	columns := []string{
		"id", "address", "zone", "state", "replicas", "primaries", "load", "memory",
		"cpu", "rss", "disk free", "version", "bytes",
	}
	if err := a.WriteTable(columns, rows); err != nil {
		return err
	}
	if status.Expect > 0 {
		notes += fmt.Sprintf("The cluster refuses clients until %d nodes have joined and all groups are complete.\n", status.Expect)
	}
	if len(status.Steps) > 0 {
		notes += a.WithProgramName("The planner has work to do, or is blocked: viewline plan\n")
	}
	_, err := fmt.Fprint(a.Out, notes)
	return err
}

func usageCells(usage operator.Usage) []any {
	cpu, resident, disk := "-", "-", "-"
	if usage.CPUCores != nil {
		cpu = fmt.Sprintf("%.0f%%", *usage.CPUCores*100)
	}
	if usage.ResidentBytes > 0 {
		resident = cli.FormatBytes(int64(usage.ResidentBytes))
	}
	if usage.DiskTotalBytes > 0 {
		disk = cli.FormatBytes(int64(usage.DiskFreeBytes))
	}
	return []any{cpu, resident, disk, cmp.Or(usage.Version, "-")}
}

func nodeState(n *manage.Node) string {
	state := string(n.Health)
	switch {
	case n.Removed:
		state = "removed"
	case n.Displaced:
		state += ", displaced"
	case n.Draining && n.Replicas == 0:
		state += ", drained"
	case n.Draining:
		state += ", draining"
	}
	if !n.HeldUntil.IsZero() {
		state += ", held until " + n.HeldUntil.Format("2006-01-02 15:04 MST")
	}
	return state
}
