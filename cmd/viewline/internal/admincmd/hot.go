package admincmd

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/viewline/viewline/cmd/viewline/internal/cli"
	"github.com/viewline/viewline/internal/admin/operator"
)

// hotKeysMax is the number of keys that `viewline hot` shows.
const hotKeysMax = 20

func (a *app) hotCommand() *cobra.Command {
	return &cobra.Command{
		Use: "hot", Short: "Show the keys with the most conflicts",
		Long: `Show the 20 keys with the most conflicts in the last 30 to 60 seconds. REJECTIONS/S is the rate of
commits rejected because of the key, and WAITS/S the rate of transactions that queued for it.
MEAN WAIT and MAX WAIT are their times in the queue. Long waits raise a key in the list.
Only a shard's primary keeps these counters, so they restart at zero after a failover.

The exit code is 2 if a shard cannot be queried. The other shards are still shown.`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return a.withGroups(cmd, "", func(ctx context.Context, groups []operator.Group) error {
				keys, missing := operator.HotObjects(ctx, groups, a.DialOptions...)
				return errors.Join(a.writeHot(keys[:min(len(keys), hotKeysMax)], missing), missingShardsError(missing))
			})
		},
	}
}

// hotRow is a hot key in JSON output.
type hotRow struct {
	cli.JSONKey
	Shard      uint32  `json:"shard"`
	Rejections float64 `json:"refusals_per_second"`
	Waits      float64 `json:"waits_per_second"`
	MeanWait   float64 `json:"mean_wait_seconds"`
	MaxWait    float64 `json:"max_wait_seconds"`
}

func (a *app) writeHot(keys []operator.HotObject, missing []operator.ShardError) error {
	if a.Output == "json" {
		entries := make([]hotRow, len(keys))
		for i, o := range keys {
			entries[i] = hotRow{
				a.KeyFormat.JSON(o.OID), o.Shard, o.Refusals, o.Waits, o.MeanWait.Seconds(), o.MaxWait.Seconds(),
			}
		}
		return a.WriteJSON(map[string]any{"objects": entries, "unseen": missing})
	}
	if len(keys) == 0 {
		return a.writeEmpty("no transactions have conflicted in the last minute", missing)
	}
	rows := make([][]any, len(keys))
	for i, o := range keys {
		rows[i] = []any{
			a.KeyFormat.Display(o.OID), o.Shard, perSecond(o.Refusals), perSecond(o.Waits),
			formatWait(o.MeanWait), formatWait(o.MaxWait),
		}
	}
	return a.WriteTable([]string{"oid", "shard", "rejections/s", "waits/s", "mean wait", "max wait"}, rows)
}

// formatWait rounds a waiting time for the table. It returns a dash if none was measured.
func formatWait(wait time.Duration) string {
	switch {
	case wait == 0:
		return "-"
	case wait < time.Millisecond:
		return "<1ms"
	default:
		return wait.Round(time.Millisecond).String()
	}
}

// perSecond is a rate that the table shows with one decimal place.
type perSecond float64

// String returns the rate as text.
func (s perSecond) String() string { return fmt.Sprintf("%.1f", float64(s)) }
