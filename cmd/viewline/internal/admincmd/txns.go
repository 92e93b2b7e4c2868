package admincmd

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/viewline/viewline/cmd/viewline/internal/cli"
	"github.com/viewline/viewline/internal/admin/operator"
)

// errShardsMissing means that txns or hot got no response from the primary of some shard.
var errShardsMissing = cli.NewError(cli.ExitUnavailable, "some shards are missing from the result", "check the group with: viewline status")

func (a *app) txnsCommand() *cobra.Command {
	return &cobra.Command{
		Use: "txns", Short: "List undecided transactions",
		Long: `List the cross-shard transactions that are prepared but not yet decided, oldest first. Each shard
reports up to 100, and the number of further ones. A transaction has one row per shard, with the
number of keys that it writes there and the first three of them.

Most are a few milliseconds old and wait for their client. If the client has crashed, the shards
decide after about two seconds. An older transaction waits for the unreachable shards in the last
column; restore those shards. To get its outcome, run viewline outcome ID.

The exit code is 2 if a shard cannot be queried. The other shards are still listed.`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return a.withGroups(cmd, "", func(ctx context.Context, groups []operator.Group) error {
				txns, more, missing := operator.UndecidedTxns(ctx, groups, a.DialOptions...)
				return errors.Join(a.writeTxns(txns, more, missing), missingShardsError(missing))
			})
		},
	}
}

func missingShardsError(missing []operator.ShardError) error {
	if len(missing) == 0 {
		return nil
	}
	reasons := make([]string, len(missing))
	for i, shard := range missing {
		reasons[i] = fmt.Sprintf("shard %d: %s", shard.Shard, shard.Why)
	}
	if !slices.ContainsFunc(missing, func(shard operator.ShardError) bool { return !shard.Denied }) {
		return fmt.Errorf("%w%s", operator.ErrDenied, strings.TrimPrefix(missing[0].Why, operator.ErrDenied.Error())) // all shards give the same reason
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

func (a *app) writeTxns(txns []operator.UndecidedTxn, more []operator.OmittedTxns, missing []operator.ShardError) error {
	if a.Output == "json" {
		entries := make([]txnRow, len(txns))
		for i, t := range txns {
			entries[i] = txnRow{t.ID, t.Attempt, t.Age.Seconds(), t.Shard, t.Participants, t.Writes, make([]cli.JSONKey, len(t.OIDs)), t.WaitsFor}
			for j, oid := range t.OIDs {
				entries[i].Objects[j] = a.KeyFormat.JSON(oid)
			}
		}
		return a.WriteJSON(map[string]any{"transactions": entries, "more": more, "unseen": missing})
	}
	if len(txns) == 0 {
		return a.writeEmpty("no undecided transactions", missing)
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
	for _, shard := range more {
		if _, err := fmt.Fprintf(a.Out, "and %d more at shard %d\n", shard.Count, shard.Shard); err != nil {
			return err
		}
	}
	return nil
}

// joinShards returns "1,2,3".
func joinShards(shards []uint32) string {
	return strings.ReplaceAll(strings.Trim(fmt.Sprint(shards), "[]"), " ", ",")
}

// writeEmpty prints the text for an empty result, unless a shard is missing from it.
func (a *app) writeEmpty(text string, missing []operator.ShardError) error {
	if len(missing) > 0 {
		return nil
	}
	_, err := fmt.Fprintln(a.Out, text)
	return err
}
