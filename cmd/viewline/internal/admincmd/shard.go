package admincmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/viewline/viewline/cmd/viewline/internal/cli"
	"github.com/viewline/viewline/internal/admin/operator"
	"github.com/viewline/viewline/internal/parts/placement"
	"github.com/viewline/viewline/manage"
)

func (a *app) shardCommand() *cobra.Command {
	list := func(cmd *cobra.Command, _ []string) error {
		return a.withManager(cmd, func(ctx context.Context, c *manage.Client) error {
			layout, err := c.Layout(ctx)
			if err != nil {
				return err
			}
			return a.writeLayout(cmd.Context(), layout)
		})
	}
	command := &cobra.Command{
		Use: "shard", Short: "List, add and remove shards, and move slots between them",
		Long: `List the shards and the pending moves, or change them while the cluster serves. Moves must be enabled
once, by the first viewline shard add or by viewline upgrade --moves.

A change logs a goal at the coordinator, which then moves the slots, one part at a time. The command
shows the progress. Interrupting it stops nothing, and --timeout does not limit the wait; viewline
shard cancel does stop the moves. A refused change exits with code 3. So do moves that are cancelled,
or would overfill a shard; the parts that have moved stay, and the command lists the shards as they are then.`,
		Args: cli.RejectUnknownCommand, RunE: list,
	}
	command.AddCommand(
		&cobra.Command{Use: "list", Short: "List the shards and moves", Long: "List the shards and moves, like viewline shard without a command.", Args: cobra.NoArgs, RunE: list},
		a.addShardCommand(), a.removeShardCommand(), a.moveSlotsCommand(), a.splitCommand(), a.mergeCommand(),
		a.rebalanceCommand(), a.topCommand(),
		a.changeSlotsCommand(&cobra.Command{
			Use: "cancel", Short: "Cancel the pending moves and removals", Args: cobra.NoArgs,
			Long: `Cancel the moves and removals that are not done. Slots that have moved stay where they are. This only
pauses viewline plan --shards auto; viewline plan --shards manual turns that off.`,
		}, func(ctx context.Context, c *manage.Client, _ []string, o manage.ChangeOptions) (*manage.Layout, error) {
			return c.CancelMoves(ctx, o)
		}))
	return command
}

// slotChange starts a change of the slots.
type slotChange func(ctx context.Context, c *manage.Client, arguments []string, options manage.ChangeOptions) (*manage.Layout, error)

// changeSlotsCommand makes a command start a change, wait for its moves, and print the layout.
func (a *app) changeSlotsCommand(command *cobra.Command, change slotChange) *cobra.Command {
	var options manage.ChangeOptions
	var noWait bool
	command.RunE = func(cmd *cobra.Command, arguments []string) error {
		return a.withManager(cmd, func(ctx context.Context, c *manage.Client) error {
			progress := a.Progress()
			if command.Name() != "cancel" {
				a.warnOfDurability(ctx)
			}
			layout, err := change(ctx, c, arguments, options)
			if err == nil && !options.DryRun && !noWait {
				forecast := layout.Forecast
				if layout, err = c.WaitForMoves(cmd.Context(), a.showMoves(progress)); err == nil {
					layout.Forecast = forecast
				}
			}
			progress.Clear()
			switch {
			case layout != nil && errors.Is(err, manage.ErrRefused): // abandoned: show what has moved
				return errors.Join(a.writeLayout(cmd.Context(), layout), err)
			case err != nil:
				return err
			}
			if options.DryRun && a.Output != "json" {
				fmt.Fprintln(a.Out, "Dry run; nothing was changed.")
			}
			return a.writeLayout(cmd.Context(), layout)
		})
	}
	command.Flags().BoolVar(&options.DryRun, "dry-run", false, "show the moves, but change nothing (VIEWLINE_DRY_RUN)")
	if command.Name() != "merge" { // it must wait, because the merge follows the move
		command.Flags().BoolVar(&noWait, "no-wait", false, "return once the coordinator has the goal (VIEWLINE_NO_WAIT)")
	}
	return command
}

// warnOfDurability prints what a move can lose, if anything. The change itself reports an unreachable cluster.
func (a *app) warnOfDurability(ctx context.Context) {
	if warning := operator.MovesWarning(a.surveyBriefly(ctx)); warning != "" {
		fmt.Fprintln(a.Err, "warning:", a.WithProgramName(warning))
	}
}

// surveyBriefly returns what the replicas report within surveyTimeout.
func (a *app) surveyBriefly(ctx context.Context) []operator.Replica {
	ctx, cancel := context.WithTimeout(ctx, surveyTimeout)
	defer cancel()
	groups, err := a.Groups(ctx)
	if err != nil {
		return nil
	}
	return operator.Survey(ctx, groups, a.DialOptions...)
}

// surveyTimeout keeps a silent node from using up the time of a change.
const surveyTimeout = time.Second

// showMoves shows the progress of moves. It prints each new reason why they wait, also if standard error is not a
// terminal.
func (a *app) showMoves(progress cli.Progress) func(*manage.Layout) {
	printed := ""
	return func(l *manage.Layout) {
		if reason := cmp.Or(waitingStage(l), l.Failure); reason != "" && reason != printed {
			progress.Clear()
			fmt.Fprintln(a.Err, a.WithProgramName(cmp.Or(waitingStage(l), "retrying after: "+l.Failure)))
			printed = reason
		}
		first, retry, left := l.Moves[0], "", map[int]bool{} // the slots of a cancelled move are also in its retry
		for _, move := range l.Moves {
			for _, slot := range move.Slots {
				left[slot] = true
			}
		}
		if l.Failure != "" {
			retry = "; retrying after: " + l.Failure
		}
		progress.Show("slots left: %d; %d from shard %d to shard %d: %s, %s copied%s", len(left), len(first.Slots), first.Source, first.Target,
			cli.OrDash(l.Stage), cli.FormatBytes(int64(l.CopiedBytes)), retry)
	}
}

// waitingStage returns the stage if it is a wait for a node or an operator, and otherwise "".
func waitingStage(l *manage.Layout) string {
	if strings.HasPrefix(l.Stage, "waiting") {
		return l.Stage
	}
	return ""
}

const movesEnabledNote = "Moves are now enabled."

func (a *app) addShardCommand() *cobra.Command {
	var count int
	var flag balanceFlag
	command := a.changeSlotsCommand(&cobra.Command{
		Use: "add", Short: "Add shards and rebalance the slots", Args: cobra.NoArgs,
		Long: `Add shards and rebalance the slots. The planner places their replicas, so the nodes must run with
viewline start --join. With range placement, a shard stays empty while there are fewer ranges than
shards, unless --by bytes or load splits them.

The first use enables moves, as viewline upgrade --moves does.`,
	}, func(ctx context.Context, c *manage.Client, _ []string, o manage.ChangeOptions) (*manage.Layout, error) {
		before, err := c.Layout(ctx)
		if err != nil {
			return nil, err
		}
		var layout *manage.Layout
		if flag.by == bySlots || count < 1 { // which AddShards refuses
			layout, err = c.AddShards(ctx, count, o)
		} else {
			layout, err = a.balance(ctx, c, &flag, manage.BalanceOptions{ChangeOptions: o, Add: count})
		}
		if err == nil && layout.MovesEnabled && !before.MovesEnabled {
			fmt.Fprintln(a.Err, a.WithProgramName(movesEnabledNote))
		}
		if errors.Is(err, manage.ErrOutcomeUnknown) { // unlike the other changes, it is not safe to repeat
			err = cli.WithHint(err, "before you repeat the command, check whether the shards were added: viewline shard")
		}
		return layout, err
	})
	command.Flags().IntVar(&count, "count", 1, "number of shards to add")
	cli.CommandLineOnly(command.Flags(), "count")
	flag.addTo(command)
	return command
}

func (a *app) removeShardCommand() *cobra.Command {
	var shards []uint32
	var force bool
	var flag balanceFlag
	command := a.changeSlotsCommand(&cobra.Command{
		Use: "remove SHARD...", Short: "Move the slots of shards to the others, and delete them",
		Long: `Move the slots of shards to the others. The command returns when they are empty. Their replicas are
deleted within about ten minutes, when their transaction records have expired.

An empty shard that has lost its majority is deleted once no other shard has a transaction that waits
for it; viewline shard names those. --force deletes it anyway. That aborts these transactions, even
if they were acknowledged and their other writes have taken effect.`,
		Args: cobra.MatchAll(cobra.MinimumNArgs(1), func(_ *cobra.Command, arguments []string) error {
			for _, argument := range arguments {
				id, err := cli.ParseGroup(argument)
				shards = append(shards, id)
				if err != nil {
					return err
				}
			}
			return nil
		}),
	}, func(ctx context.Context, c *manage.Client, _ []string, o manage.ChangeOptions) (*manage.Layout, error) {
		o.Force = force
		if force {
			if err := a.warnOfLostRecords(ctx, c); err != nil {
				return nil, err
			}
		}
		if flag.by != bySlots {
			return a.balance(ctx, c, &flag, manage.BalanceOptions{ChangeOptions: o, Remove: shards})
		}
		return c.RemoveShards(ctx, shards, o)
	})
	command.Flags().BoolVar(&force, "force", false,
		"delete a lost shard even if transactions at other shards wait for it")
	cli.CommandLineOnly(command.Flags(), "force")
	flag.addTo(command)
	return command
}

func (a *app) warnOfLostRecords(ctx context.Context, c *manage.Client) error {
	layout, err := c.Layout(ctx)
	if err != nil {
		return err
	}
	fmt.Fprintln(a.Err, "warning: transactions that wait for a lost shard will be aborted, "+
		"which can undo a part of an acknowledged one")
	if stage := waitingStage(layout); stage != "" {
		fmt.Fprintln(a.Err, a.WithProgramName("warning: the coordinator is "+stage))
	}
	return nil
}

func (a *app) moveSlotsCommand() *cobra.Command {
	var list string
	var slots []int
	var to uint32
	command := a.changeSlotsCommand(&cobra.Command{
		Use: "move --slots LIST --to SHARD", Short: "Move slots to a shard",
		Long: `Move slots to a shard. viewline where KEY shows the slot of a key, and viewline shard the slots of
ranges. Pinned keys move with their slot.`,
		Args: cobra.MatchAll(cobra.NoArgs, func(*cobra.Command, []string) (err error) {
			if slots, err = parseSlots(list); err == nil && to == 0 {
				err = cli.Usagef("--to must name a shard")
			}
			return err
		}),
	}, func(ctx context.Context, c *manage.Client, _ []string, o manage.ChangeOptions) (*manage.Layout, error) {
		return c.MoveSlots(ctx, slots, to, o)
	})
	command.Flags().StringVar(&list, "slots", "", "slots and spans of slots, such as 0-63,100")
	command.Flags().Uint32Var(&to, "to", 0, "the shard that gets them")
	cli.CommandLineOnly(command.Flags(), "slots", "to")
	return command
}

// parseSlots parses a list such as 0-63,100.
func parseSlots(list string) (slots []int, _ error) {
	for part := range strings.SplitSeq(list, ",") {
		from, to, isSpan := strings.Cut(part, "-")
		if !isSpan {
			to = from
		}
		first, errFirst := strconv.Atoi(strings.TrimSpace(from))
		last, errLast := strconv.Atoi(strings.TrimSpace(to))
		if errFirst != nil || errLast != nil || first > last || last >= placement.SlotCount {
			return nil, cli.Usagef("--slots: %.40q is not a slot or an ascending span of slots from 0 to %d, such as 0-63", part, placement.SlotCount-1)
		}
		for slot := first; slot <= last; slot++ {
			slots = append(slots, slot)
		}
	}
	return slots, nil
}

// formatSlots is the reverse of parseSlots, for ascending slots.
func formatSlots(slots []int) string {
	var spans []string
	for first, i := 0, 0; i < len(slots); i++ {
		switch {
		case i+1 < len(slots) && slots[i+1] == slots[i]+1:
			continue
		case i == first:
			spans = append(spans, strconv.Itoa(slots[i]))
		default:
			spans = append(spans, fmt.Sprintf("%d-%d", slots[first], slots[i]))
		}
		first = i + 1
	}
	return strings.Join(spans, ",")
}

func (a *app) splitCommand() *cobra.Command {
	var to uint32
	command := a.changeSlotsCommand(&cobra.Command{
		Use: "split KEY", Short: "Start a new range at a key", Args: cobra.ExactArgs(1),
		Long: "Start a new range at a key, and with --to move it to a shard. It needs range placement, and renumbers the\nslots of the later ranges.",
	}, func(ctx context.Context, c *manage.Client, arguments []string, o manage.ChangeOptions) (*manage.Layout, error) {
		keys, err := a.KeyFormat.ParseKeys(arguments...)
		if err != nil {
			return nil, err
		}
		a.HintIfEscaped(arguments[0])
		return c.Split(ctx, keys[0], to, o)
	})
	command.Flags().Uint32Var(&to, "to", 0, "the shard that gets the new range (default: it stays)")
	cli.CommandLineOnly(command.Flags(), "to")
	return command
}

func (a *app) mergeCommand() *cobra.Command {
	command := &cobra.Command{
		Use: "merge KEY", Short: "Join the range that begins at a key with the one before it", Args: cobra.ExactArgs(1),
		Long: "Join the range that begins at a key with the one before it. If they are on different shards, the range\nmoves first; after an interrupt, run the command again.",
	}
	return a.changeSlotsCommand(command, func(ctx context.Context, c *manage.Client, arguments []string, o manage.ChangeOptions) (*manage.Layout, error) {
		keys, err := a.KeyFormat.ParseKeys(arguments...)
		if err == nil {
			_, err = c.Layout(ctx) // --timeout limits only this check that the coordinator responds
		}
		if err != nil {
			return nil, err
		}
		a.HintIfEscaped(arguments[0])
		progress := a.Progress()
		defer progress.Clear()
		return c.Merge(command.Context(), keys[0], o, a.showMoves(progress))
	})
}

func (a *app) writeLayout(ctx context.Context, l *manage.Layout) error {
	a.refreshBytes(ctx, l)
	if a.Output == "json" {
		return a.WriteJSON(l)
	}
	var shards, ranges, moves [][]any
	for _, s := range l.Shards {
		bytes, load := sizeCells(s)
		shards = append(shards, []any{s.ID, s.Replicas, s.Slots, s.GoalSlots, shardState(s), bytes, load})
	}
	for _, r := range l.Ranges {
		ranges = append(ranges, []any{r.Slot, cli.OrDash(r.From), r.Shard})
	}
	for i, m := range l.Moves {
		stage := "queued"
		if i == 0 && l.Stage != "" {
			stage = l.Stage
		}
		moves = append(moves, []any{m.Source, m.Target, formatSlots(m.Slots), cli.OrDash(strings.Join(m.Pins, " ")), stage})
	}
	err := a.WriteTable([]string{"shard", "replicas", "slots", "goal", "state", "bytes", "load"}, shards)
	if err == nil && len(ranges) > 0 {
		fmt.Fprintln(a.Out)
		err = a.WriteTable([]string{"slot", "first key", "shard"}, ranges)
	}
	if err == nil && len(moves) > 0 {
		fmt.Fprintln(a.Out)
		err = a.WriteTable([]string{"from", "to", "slots", "pinned keys", "stage"}, moves)
	}
	if err == nil && l.Forecast != nil {
		err = a.writeForecast(l.Forecast)
	}
	if len(moves) == 0 && l.Stage != "" {
		fmt.Fprintln(a.Out, a.WithProgramName("A removal is "+l.Stage+"."))
	}
	if l.Failure != "" {
		fmt.Fprintf(a.Out, "The last move was cancelled: %s\n", l.Failure)
	}
	if !l.MovesEnabled {
		fmt.Fprintln(a.Out, a.WithProgramName("Slots cannot move until you run: viewline upgrade --moves"))
		fmt.Fprintln(a.Out, a.WithProgramName("In a cluster of joined nodes, viewline shard add does that."))
	}
	return err
}

func shardState(s manage.Shard) string {
	switch {
	case s.Removing && s.Slots == 0:
		return "deleted when its records expire"
	case s.Removing:
		return "removing"
	case s.Replicas == 0:
		return "planned"
	case s.Slots == 0:
		return "empty"
	default:
		return "serving"
	}
}
