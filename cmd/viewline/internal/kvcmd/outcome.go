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
		Use: "outcome ID", Aliases: []string{"resolve"}, Short: "Resolve a transaction with an unknown outcome (alias: resolve)",
		Long: `Report whether a transaction committed, aborted, or is forgotten. Its ID is in the error message of
the command that exited with code 6 (outcome unknown), or in the output of viewline txns.

An undecided transaction is decided now, so the result is final. It commits if all of its shards
have prepared it. Otherwise it aborts, even if its client is still sending the prepare requests.
Update then retries as a new transaction with a new ID, and an explicit Commit returns ErrAborted.
So use this command only after the client has crashed or given up. It cannot decide while a required
shard is unavailable.

Exit codes:
  0  committed or aborted, as printed
  1  invalid transaction ID
  2  a shard did not respond in time; retry later
  6  forgotten: its shards no longer have its record; it may have committed, but cannot commit later`,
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

func (a *app) writeOutcome(attempt txn.Attempt, outcome clerk.Outcome, forgotten bool) error {
	status, text := "aborted", "aborted: it did not happen"
	switch {
	case forgotten:
		status, text, outcome.Attempt = "forgotten", "forgotten: it may have happened", attempt
	case outcome.Committed:
		status, text = "committed", "committed"
	case outcome.Reason != txn.ReasonNone && outcome.Reason != txn.Fenced:
		text += fmt.Sprintf(" (%v, shard %d)", outcome.Reason, outcome.Shard)
	}
	if a.Output != "json" {
		_, err := fmt.Fprintln(a.Out, text)
		return err
	}
	result := map[string]any{"outcome": status, "id": outcome.Attempt.String()}
	if !forgotten {
		result["committed"] = outcome.Committed
	}
	if status == "aborted" {
		result["reason"], result["shard"] = outcome.Reason.String(), outcome.Shard
	}
	return a.WriteJSON(result)
}
