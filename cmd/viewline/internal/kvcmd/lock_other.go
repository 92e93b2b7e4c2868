//go:build !linux

package kvcmd

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/viewline/viewline/cmd/viewline/internal/supervise"
)

func (a *app) runLock(ctx context.Context, request lockRequest) error {
	return lockJob{app: a, lockRequest: request}.run(ctx, supervise.Interrupts())
}

func (*app) lockHelpers() []*cobra.Command { return nil }
