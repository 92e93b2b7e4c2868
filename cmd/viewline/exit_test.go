package main

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/bench"
	"github.com/viewline/viewline/bench/sweep"
	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cmd/viewline/internal/chaos"
	"github.com/viewline/viewline/cmd/viewline/internal/cli"
	"github.com/viewline/viewline/internal/verify/bank"
)

func TestExitCodesOfTools(t *testing.T) {
	var a cli.App
	rootCommand(&a)
	causedBy := func(err, cause error) error { return fmt.Errorf("%w: %w", err, cause) }
	for _, c := range []struct {
		err  error
		code int
		hint string
	}{
		{bank.ErrAudit, cli.ExitVerification, ""},
		{chaos.ErrStale, cli.ExitVerification, ""},
		{cli.WithHint(chaos.ErrStale, "see the logs"), cli.ExitVerification, "see the logs"},
		{causedBy(chaos.ErrStuck, clerk.ErrUnavailable), cli.ExitVerification, ""},
		{chaos.ErrOptions, cli.ExitUsage, ""},
		{bench.ErrNotSerializable, cli.ExitVerification, ""},
		{bench.ErrVoid, cli.ExitVerification, ""},
		{causedBy(bench.ErrVoid, clerk.ErrOutcomeForgotten), cli.ExitVerification, ""},
		{causedBy(bench.ErrVoid, clerk.ErrUnavailable), cli.ExitUnavailable, "viewline status"},
		{bench.ErrUnmeasured, cli.ExitUnavailable, "viewline status"},
		{sweep.ErrIncompatible, cli.ExitRefused, ""},
		{bench.ErrOptions, cli.ExitUsage, ""},
		{causedBy(bench.ErrOptions, clerk.ErrUpgrade), cli.ExitRefused, "upgrade the nodes"},
	} {
		code, hint := cli.Classify(fmt.Errorf("wrapped: %w", c.err), "viewline bench", a.ToolErrors...)
		require.Equal(t, c.code, code, "%v", c.err)
		require.Contains(t, hint, c.hint, "%v", c.err)
		require.Equal(t, c.hint == "", hint == "", "%v", c.err)
	}
}
