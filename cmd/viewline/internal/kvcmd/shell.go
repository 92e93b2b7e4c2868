package kvcmd

import (
	"context"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cmd/viewline/internal/cli"
	"github.com/viewline/viewline/internal/parts/script"
)

// This file exports the parts of txn and watch that `viewline shell` uses.

// RunStep runs one step in a transaction. It returns a function that prints what the step has read, as txn does.
func RunStep(ctx context.Context, shared *cli.App, t *clerk.Txn, step script.Step) (write func() error, err error) {
	entries, err := runScript(ctx, t, []script.Step{step})
	return func() error {
		if step.Verb != script.Get && step.Verb != script.Scan {
			return nil
		}
		return (&app{shared}).writeEntries(entries, false, 0)
	}, err
}

// Watch prints the changes in a range from now on, as watch does, until an error occurs.
func Watch(ctx context.Context, shared *cli.App, c *clerk.Clerk, within clerk.Range) error {
	return (&app{shared}).followChanges(ctx, c, &watchCursor{}, []clerk.Range{within})
}

// AwaitInput runs a blocking read that cannot be canceled, and abandons it if ctx ends first.
func AwaitInput[T any](ctx context.Context, read func() (T, error)) (T, error) {
	return awaitInput(ctx, read)
}
