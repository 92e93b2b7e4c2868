package group

import (
	"fmt"
	"strings"
	"testing"
	"text/tabwriter"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/omit"
	"github.com/viewline/viewline/internal/testutil"
	"github.com/viewline/viewline/replication/vr/force"
	"github.com/viewline/viewline/replication/vr/transfer"
)

// TestTransferMutations is like TestMutations, for the rules of checkpoint transfer and of a forced restart.
func TestTransferMutations(t *testing.T) {
	testutil.SkipUnlessMutants(t)
	count, runAll := uint64(mutantSeedsMax), *mutantSeedsFlag > 0
	if runAll {
		count = *mutantSeedsFlag
	}
	var table strings.Builder
	rows := tabwriter.NewWriter(&table, 0, 0, 2, ' ', 0)
	fmt.Fprintf(rows, "without\tevery check\t\toutcomes alone\t\n")
	for _, m := range []struct {
		name    string
		options Options
		// inside: a user would see only extra transfers, or a loss that is permitted.
		inside bool
		seed   uint64 // see mutant.seed
	}{
		{name: "RuleChunkChecksum", options: Options{OmitTransfer: omit.Of(transfer.RuleChunkChecksum)}, seed: 80},
		{name: "RuleSameCheckpoint", options: Options{OmitTransfer: omit.Of(transfer.RuleSameCheckpoint)}},
		{name: "RuleHeldLog", options: Options{OmitTransfer: omit.Of(transfer.RuleHeldLog)}, inside: true},
		{name: "RuleLogView", options: Options{OmitForce: omit.Of(force.RuleLogView), Durability: ChoiceLossy, BeyondF: true}, inside: true, seed: 81},
		{name: "RuleExactlyAQuorum", options: Options{OmitForce: omit.Of(force.RuleExactlyAQuorum), Durability: ChoiceLossy, BeyondF: true}},
		{name: "RuleWitnessJoins", options: Options{OmitForce: omit.Of(force.RuleWitnessJoins), Durability: ChoiceLossy, BeyondF: true}, seed: 515},
	} {
		if !strings.HasPrefix(m.name, *mutantFlag) {
			continue
		}
		options := m.options
		options.Calm = without(t, "archive")
		if !runAll {
			options.Seed = m.seed
		}
		allChecks := searchSeeds(options, count, runAll)
		require.NotZero(t, allChecks.found, "%d seeds did not detect that %s is disabled", count, m.name)
		outcome := searchResult{}
		if !m.inside || runAll {
			options.OutcomesOnly = true
			outcome = searchSeeds(options, count, runAll)
		}
		require.True(t, m.inside || outcome.found > 0, "outcomes alone do not show that %s is missing", m.name)
		fmt.Fprintf(rows, "%s\t%s\t%s\t%s\t%s\n", m.name, allChecks, allChecks.claim, outcome, outcome.claim)
	}
	require.NoError(t, rows.Flush())
	t.Log("\n" + table.String())
}
