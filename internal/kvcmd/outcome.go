package kvcmd

import (
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/txn"
)

func (a *app) outcomeCommand() *cobra.Command {
	return &cobra.Command{
		Use: "outcome ID", Aliases: []string{"resolve"}, GroupID: "use", Short: "Find out what became of a transaction; also: resolve",
		Long: `Find out what became of a transaction: it committed, was aborted (it did not happen), or is forgotten. Its id is in the error of the
command that ended with exit code 6, outcome unknown, or in the list of viewline txns.

A transaction that is still undecided is decided now, so the answer does not change any more. It commits if all its shards have
prepared it. Otherwise it is aborted, even if its client is just sending it to the others. An Update then runs its function again, as a
new transaction with another id; a program that calls Commit itself gets ErrAborted. So ask about a transaction when its client is gone
or has given up. As long as a shard that is needed does not answer, there is no answer.

Exit codes:
  0  committed or aborted: the output says which
  1  this is no id of a transaction
  2  a shard did not answer in time: ask again later
  6  forgotten: older than its shards remember; it may have happened, and if not, it never will`,
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, arguments []string) error {
			attempt, err := txn.ParseAttempt(arguments[0])
			if err != nil {
				return err
			}
			return a.WithClerk(cmd.Context(), func(ctx context.Context, c *clerk.Clerk) error {
				outcome, err := c.Outcome(ctx, attempt)
				if err != nil && !errors.Is(err, clerk.ErrOutcomeForgotten) {
					return err
				}
				return errors.Join(a.writeOutcome(attempt, outcome, err != nil), err)
			})
		},
	}
}

func (a *app) writeOutcome(asked txn.Attempt, outcome clerk.Outcome, forgotten bool) error {
	what, text := "aborted", "aborted: it did not happen"
	switch {
	case forgotten:
		what, text, outcome.Attempt = "forgotten", "forgotten: it may have happened", asked
	case outcome.Committed:
		what, text = "committed", "committed"
	case outcome.Reason != txn.ReasonNone && outcome.Reason != txn.Fenced:
		text += fmt.Sprintf(" (%v, shard %d)", outcome.Reason, outcome.Shard)
	}
	if a.Output != "json" {
		_, err := fmt.Fprintln(a.Out, text)
		return err
	}
	result := map[string]any{"outcome": what, "id": outcome.Attempt.String()}
	if !forgotten {
		result["committed"] = outcome.Committed
	}
	if what == "aborted" {
		result["reason"], result["shard"] = outcome.Reason.String(), outcome.Shard
	}
	return a.WriteJSON(result)
}
