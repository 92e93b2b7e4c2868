package testcmd

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/cmd/viewline/internal/cli"
	"github.com/viewline/viewline/internal/base/omit"
	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/internal/verify/sim/cluster"
	"github.com/viewline/viewline/internal/verify/sim/group"
)

func TestFailingClusterSeedPrintsReplayCommand(t *testing.T) {
	testutil.SkipUnlessMutants(t)
	totals := cluster.Batch{Start: 1, Count: 500, FailuresMax: 1, Params: func(seed uint64) cluster.Params {
		params := cluster.DrawBaseParams(seed)
		params.Omit = omit.Of("terminate.RuleCommittedEverywhere")
		return params
	}}.Run(t.Context())
	require.NotEmpty(t, totals.Failures)
	text := new(simClusterFlags).failure(&totals.Failures[0])
	require.Contains(t, text, fmt.Sprintf("viewline sim cluster --seed %d --trace", totals.Failures[0].Seed))
	require.Contains(t, text, fmt.Sprintf("viewline console --seed %d", totals.Failures[0].Seed))
}

func TestFailingGroupSeedPrintsReplayCommand(t *testing.T) {
	testutil.SkipUnlessMutants(t)
	a := &app{&cli.App{Output: "table"}}
	f := &simFlags{durability: "sync", reduce: 50}
	options := group.Options{Seed: 1, Durability: group.ChoiceSync, Omit: omit.Of("core.RuleNoGap")}
	for group.Run(options).Violation == nil {
		options.Seed++ // with most seeds, the missing rule has no effect
	}
	err := a.simOne(options, f)
	require.ErrorIs(t, err, errSimulation)
	require.ErrorContains(t, err, fmt.Sprintf("viewline sim vr --seed %d --durability sync --calm ", options.Seed))
	code, _ := cli.Classify(err, "viewline sim vr")
	require.Equal(t, cli.ExitVerification, code)
}
