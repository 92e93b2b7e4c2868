package admincmd

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/viewline/viewline/internal/cli"
	"github.com/viewline/viewline/internal/operator"
)

// errUnseen: the primary of a shard did not say what goes wrong with its transactions.
var errShardsMissing = cli.NewError(cli.ExitUnavailable, "not every shard is shown", "see what is wrong with the group: viewline status")

func (a *app) txnsCommand() *cobra.Command {
	return &cobra.Command{
		Use: "txns", GroupID: "run", Short: "Show the transactions that are not decided yet",
		Long: `Show the transactions over several shards that are prepared and not decided yet, oldest first: 100 for each shard, and how many more
there are. Each shard has a row of its own: how many objects the transaction writes there, and the first three.

Most are a few milliseconds old, and wait for their client. If that is gone, the shards decide after about two seconds. An older one
waits for the shards in the last column, which do not answer: bring them back. To find out how it ends: viewline resolve ID.

The exit code is 2 if a shard cannot be shown. The others are shown.`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return a.withGroups(cmd, func(ctx context.Context, groups []operator.Group) error {
				txns, more, unseen := operator.UndecidedTxns(ctx, groups, a.DialOptions...)
				return errors.Join(a.writeTxns(txns, more, unseen), missingShardsError(unseen))
			})
		},
	}
}

func missingShardsError(unseen []operator.Unseen) error {
	if len(unseen) == 0 {
		return nil
	}
	reasons := make([]string, len(unseen))
	for i, one := range unseen {
		reasons[i] = fmt.Sprintf("shard %d: %s", one.Shard, one.Why)
	}
	if !slices.ContainsFunc(unseen, func(one operator.Unseen) bool { return !one.Denied }) {
		return fmt.Errorf("%w%s", operator.ErrDenied, strings.TrimPrefix(unseen[0].Why, operator.ErrDenied.Error())) // all say the same
	}
	return fmt.Errorf("%w: %s", errShardsMissing, strings.Join(reasons, "; "))
}

// txnRow is a transaction in JSON output.
type txnRow struct {
	ID           string        `json:"id"`
	Attempt      uint32        `json:"attempt"`
	AgeSeconds   float64       `json:"age_seconds"`
	Shard        uint32        `json:"shard"`
	Participants []uint32      `json:"participants"`
	Writes       uint32        `json:"writes"`
	Objects      []cli.JSONKey `json:"objects"`
	WaitsFor     []uint32      `json:"waits_for"`
}

func (a *app) writeTxns(txns []operator.UndecidedTxn, more []operator.More, unseen []operator.Unseen) error {
	if a.Output == "json" {
		shown := make([]txnRow, len(txns))
		for i, t := range txns {
			shown[i] = txnRow{t.ID, t.Attempt, t.Age.Seconds(), t.Shard, t.Participants, t.Writes, make([]cli.JSONKey, len(t.OIDs)), t.WaitsFor}
			for j, oid := range t.OIDs {
				shown[i].Objects[j] = a.KeyFormat.JSON(oid)
			}
		}
		return a.WriteJSON(map[string]any{"transactions": shown, "more": more, "unseen": unseen})
	}
	if len(txns) == 0 {
		return a.writeEmpty("no transaction is undecided", unseen)
	}
	rows := make([][]any, len(txns))
	for i, t := range txns {
		first := make([]string, len(t.OIDs))
		for j, oid := range t.OIDs {
			first[j] = a.KeyFormat.Display(oid)
		}
		waitsFor := "its client"
		if len(t.WaitsFor) > 0 {
			waitsFor = "shard " + joinShards(t.WaitsFor)
		}
		rows[i] = []any{t.ID, t.Attempt, t.Age.String(), t.Shard, joinShards(t.Participants), t.Writes, strings.Join(first, " "), waitsFor}
	}
	if err := a.WriteTable([]string{"id", "attempt", "age", "shard", "participants", "writes", "objects", "waits for"}, rows); err != nil {
		return err
	}
	for _, one := range more {
		if _, err := fmt.Fprintf(a.Out, "and %d more at shard %d\n", one.Count, one.Shard); err != nil {
			return err
		}
	}
	return nil
}

// joinShards returns "1,2,3".
func joinShards(shards []uint32) string {
	return strings.ReplaceAll(strings.Trim(fmt.Sprint(shards), "[]"), " ", ",")
}

// writeEmpty says that there is nothing to show, if all shards say so.
func (a *app) writeEmpty(text string, unseen []operator.Unseen) error {
	if len(unseen) > 0 {
		return nil
	}
	_, err := fmt.Fprintln(a.Out, text)
	return err
}
