package admincmd

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/viewline/viewline/cmd/viewline/internal/cli"
	"github.com/viewline/viewline/internal/parts/health/counters"
	"github.com/viewline/viewline/manage"
)

// bySlots is the default of --by. It needs no measurement.
const bySlots = "slots"

// balanceFlag is the flag --by of a command.
type balanceFlag struct {
	by      string
	command *cobra.Command
}

func (f *balanceFlag) addTo(command *cobra.Command) {
	f.command = command
	command.Flags().StringVar(&f.by, "by", bySlots, "what the shards get equally: slots, bytes or load")
	cli.CommandLineOnly(command.Flags(), "by")
	command.Args = cobra.MatchAll(command.Args, func(*cobra.Command, []string) error {
		if !slices.Contains([]manage.Measure{bySlots, manage.Bytes, manage.Load}, manage.Measure(f.by)) {
			return cli.Usagef("invalid --by %.40q: must be slots, bytes or load", f.by)
		}
		return nil
	})
}

// balance runs a change with --by bytes or load.
func (a *app) balance(
	ctx context.Context, c *manage.Client, f *balanceFlag, o manage.BalanceOptions,
) (*manage.Layout, error) {
	if _, err := c.Layout(ctx); err != nil { // --timeout limits only this check that the coordinator responds
		return nil, err
	}
	progress := a.Progress()
	defer progress.Clear()
	o.By, o.Progress = manage.Measure(f.by), func(stage string) { progress.Show("%s", stage) }
	return c.Balance(f.command.Context(), o)
}

func (a *app) rebalanceCommand() *cobra.Command {
	var flag balanceFlag
	command := a.changeSlotsCommand(&cobra.Command{
		Use: "rebalance", Short: "Give all shards equally many slots, bytes or requests", Args: cobra.NoArgs,
		Long: `Give all shards equally many slots, or ranges, with the fewest moves. Slots with pinned keys stay.

With --by bytes or --by load, measure the shards and even that out instead, splitting ranges where
necessary. Load is recorded for five seconds. Nothing moves while all shards are within 10 % of the
mean bytes, or 20 % of the mean load. If they must remain uneven, the command says why, and succeeds.`,
	}, func(ctx context.Context, c *manage.Client, _ []string, o manage.ChangeOptions) (*manage.Layout, error) {
		if flag.by != bySlots {
			return a.balance(ctx, c, &flag, manage.BalanceOptions{ChangeOptions: o})
		}
		return c.Rebalance(ctx, o)
	})
	flag.addTo(command)
	return command
}

// refreshBytes takes the sizes from the primaries that respond. The coordinator's may be from before a move, and with
// manual placement it has none.
func (a *app) refreshBytes(ctx context.Context, l *manage.Layout) {
	for _, replica := range a.surveyBriefly(ctx) {
		at := slices.IndexFunc(l.Shards, func(s manage.Shard) bool { return s.ID == replica.Group })
		if shard := counters.OfShard(replica.Counters); at >= 0 && replica.Role == "primary" && shard.HasLogicalBytes {
			l.Shards[at].Bytes = &shard.LogicalBytes
		}
	}
}

func formatBytes(bytes uint64) string { return cli.FormatBytes(int64(bytes)) }

// sizeCells returns the bytes and the load of a shard.
func sizeCells(s manage.Shard) (bytes, load any) {
	bytes, load = "-", "-"
	if s.Bytes != nil {
		bytes = formatBytes(*s.Bytes)
	}
	if s.Load != nil {
		load = *s.Load
	}
	return bytes, load
}

func (a *app) writeForecast(f *manage.Forecast) error {
	columns := []string{"shard", "bytes before", "bytes after", "load before", "load after"}
	if !slices.ContainsFunc(f.Shards, func(s manage.ShardForecast) bool { return s.Load > 0 }) {
		columns = columns[:3]
	}
	var rows [][]any
	for _, s := range f.Shards {
		rows = append(rows, []any{s.ID, formatBytes(s.Bytes), formatBytes(s.GoalBytes), s.Load, s.GoalLoad}[:len(columns)])
	}
	fmt.Fprintln(a.Out)
	if err := a.WriteTable(columns, rows); err != nil {
		return err
	}
	sentence := "The moves copy " + formatBytes(f.CopyBytes) + "."
	switch {
	case f.Reason != "":
		sentence += " The shards remain uneven: " + f.Reason + "."
	case f.CopyBytes == 0:
		sentence = "The shards are even without copying any data."
	}
	_, err := fmt.Fprintln(a.Out, sentence)
	return err
}

func (a *app) topCommand() *cobra.Command {
	return &cobra.Command{
		Use: "top SHARD", Short: "Show the largest and the busiest tags, ranges or slots of a shard",
		Args: cobra.ExactArgs(1),
		Long: `Show the largest and the busiest hash tags, ranges or slots of a shard, and its median key. The shard
records its requests for five seconds, and examines all its keys; --timeout does not limit that. Load
is in requests per second. It is estimated from a sample, as are the bytes of tags.`,
		RunE: func(cmd *cobra.Command, arguments []string) error {
			shard, err := cli.ParseGroup(arguments[0])
			if err != nil {
				return err
			}
			return a.withManager(cmd, func(ctx context.Context, c *manage.Client) error {
				if _, err := c.Layout(ctx); err != nil { // as in balance
					return err
				}
				progress := a.Progress()
				profile, err := c.Top(cmd.Context(), shard, func(stage string) { progress.Show("%s", stage) })
				progress.Clear()
				if err != nil {
					return err
				}
				return a.writeProfile(profile)
			})
		},
	}
}

func (a *app) writeProfile(p *manage.Profile) error {
	if a.Output == "json" {
		return a.WriteJSON(p)
	}
	fmt.Fprintf(a.Out, "Shard %d has %s and %d requests a second. Median key: %s\n",
		p.Shard, formatBytes(p.Bytes), p.Load, cli.OrDash(p.MedianKey))
	return cmp.Or(a.writeKeyGroups("largest", p.Largest), a.writeKeyGroups("busiest", p.Busiest))
}

func (a *app) writeKeyGroups(title string, groups []manage.KeyGroup) error {
	if len(groups) == 0 {
		return nil
	}
	var rows [][]any
	for _, g := range groups {
		name := fmt.Sprint("slot ", g.Slot)
		if g.Tag != "" {
			name = "tag " + g.Tag + " in " + name
		} else if g.From != "" {
			name += " from " + g.From
		}
		rows = append(rows, []any{name, formatBytes(g.Bytes), g.Load})
	}
	fmt.Fprintln(a.Out)
	return a.WriteTable([]string{title, "bytes", "load"}, rows)
}
