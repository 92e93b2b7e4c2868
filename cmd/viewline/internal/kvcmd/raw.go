package kvcmd

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cmd/viewline/internal/cli"
	"github.com/viewline/viewline/cmd/viewline/internal/linked"
	"github.com/viewline/viewline/internal/parts/script"
)

// Guard refuses a command's writes to the keys of an existing table or tree, unless the command has --raw.
type Guard struct{ isRaw bool }

// AddFlag adds --raw to a command.
func (g *Guard) AddFlag(command *cobra.Command) {
	command.Flags().BoolVar(&g.isRaw, "raw", false, "also write the keys of a table or tree, which can damage it")
	cli.CommandLineOnly(command.Flags(), "raw")
}

func (g *Guard) check(ctx context.Context, c *clerk.Clerk, written []string, deleted ...clerk.Range) error {
	if g.isRaw {
		return nil
	}
	return linked.CheckWrites(ctx, c, written, deleted...)
}

// CheckSteps returns a *linked.WriteError if it refuses one of some steps.
func (g *Guard) CheckSteps(ctx context.Context, c *clerk.Clerk, steps ...script.Step) error {
	var written []string
	for _, step := range steps {
		if step.Verb != script.Get && step.Verb != script.Scan && !step.Verb.IsCondition() {
			written = append(written, step.OID)
		}
	}
	return g.check(ctx, c, written)
}
