package admincmd

import (
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/viewline/viewline/internal/cli"
	"github.com/viewline/viewline/internal/operator"
)

// hotKeysMax is how many objects `viewline hot` shows.
const hotKeysMax = 20

func (a *app) hotCommand() *cobra.Command {
	return &cobra.Command{
		Use: "hot", GroupID: "run", Short: "Show the objects about which transactions conflict most",
		Long: `Show the 20 objects about which transactions conflicted most in the last 30 to 60 seconds. For each second: how often a transaction was
refused because of the object, and how often one waited for others that wanted it. Only a shard's primary counts this, and a new one
begins at zero.

The exit code is 2 if a shard cannot be shown. The others are shown.`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return a.withGroups(cmd, func(ctx context.Context, groups []operator.Group) error {
				objects, unseen := operator.HotObjects(ctx, groups, a.DialOptions...)
				return errors.Join(a.writeHot(objects[:min(len(objects), hotKeysMax)], unseen), missingShardsError(unseen))
			})
		},
	}
}

// hotRow is an object in JSON output.
type hotRow struct {
	cli.JSONKey
	Shard    uint32  `json:"shard"`
	Refusals float64 `json:"refusals_per_second"`
	Waits    float64 `json:"waits_per_second"`
}

func (a *app) writeHot(objects []operator.HotObject, unseen []operator.Unseen) error {
	if a.Output == "json" {
		shown := make([]hotRow, len(objects))
		for i, o := range objects {
			shown[i] = hotRow{a.KeyFormat.JSON(o.OID), o.Shard, o.Refusals, o.Waits}
		}
		return a.WriteJSON(map[string]any{"objects": shown, "unseen": unseen})
	}
	if len(objects) == 0 {
		return a.writeEmpty("no transactions have conflicted in the last minute", unseen)
	}
	rows := make([][]any, len(objects))
	for i, o := range objects {
		rows[i] = []any{a.KeyFormat.Display(o.OID), o.Shard, perSecond(o.Refusals), perSecond(o.Waits)}
	}
	return a.WriteTable([]string{"oid", "shard", "refusals/s", "waits/s"}, rows)
}

// perSecond is a rate that the table shows with one digit after the point.
type perSecond float64

// String returns the rate as text.
func (r perSecond) String() string { return fmt.Sprintf("%.1f", float64(r)) }
