package commit

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/base/omit"
	"github.com/viewline/viewline/internal/testing/rulefile"
	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/txn"
)

// ruleTest is a script that a machine follows only with the rule.
type ruleTest struct {
	name   string
	rule   omit.Rule
	copies int
	shards []txn.ShardID
	script script
}

func TestEachRuleIsNeeded(t *testing.T) {
	covered := map[omit.Rule]bool{"commit.RuleAllParticipants": true} // below
	for _, test := range ruleTests() {
		covered[test.rule] = true
		t.Run(test.name, func(t *testing.T) {
			require.NoError(t, runScript(t, Options{CopiesMax: test.copies}, test.shards, test.script))
			if omit.Enabled {
				require.Error(t, runScript(t, omit.In(omit.Of(test.rule), Options{CopiesMax: test.copies}), test.shards, test.script))
			}
		})
	}
	t.Run("whole list", func(t *testing.T) {
		testutil.SkipUnlessMutants(t)
		r := newScriptRunner(t, omit.In(omit.Of("commit.RuleAllParticipants"), Options{}), 1, 2)
		r.machine.Start()
		for _, action := range r.machine.Step(Timestamp{TS: 10}) {
			// TestPrepareTxnCarriesItsPartAndAllParticipants wants two
			require.Len(t, action.(Send).Txn.Participants, 1)
		}
	})
	for _, rule := range rulefile.Names(t, ".") {
		require.True(t, covered[rule], "rule %s has no test", rule)
	}
}

func ruleTests() []ruleTest {
	return []ruleTest{
		{"every prepared", "commit.RuleEveryPrepared", 1, both(), script{
			{"timestamp 10", prepareBoth},
			{"prepared 1", ""},
		}},
		{"lost copy fenced", "commit.RuleLostCopyFenced", 1, both(), script{
			{"timestamp 10", prepareBoth},
			{"lost 2", "Fence 2"},
		}},
		// Two copies reach shard 2; the second is refused, the first one passes.
		{"every copy refused", "commit.RuleEveryCopyRejected", 2, both(), script{
			{"timestamp 10", prepareBoth},
			{"prepared 1", ""},
			{"lost 2", "PrepareTxn 2"},
			{"refused:read by later 2", "Fence 2"},
			{"prepared 2", commitBoth},
		}},
		{"aborted before the next attempt", "commit.RuleAbortedBeforeNext", 2, []txn.ShardID{1}, script{
			{"timestamp 10", "CommitOnePhase 1"},
			{"lost 1", "CommitOnePhase 1"},
			{"refused:read by later 1", "Fence 1"},
			{"committed 1", "Answer committed, Done"},
		}},
		// The first copy has not arrived yet when the shard reports that it does not serve the key.
		{"wrong shard fenced", "commit.RuleWrongShardFenced", 2, []txn.ShardID{1}, script{
			{"timestamp 10", "CommitOnePhase 1"},
			{"lost 1", "CommitOnePhase 1"},
			{"wrongshard 1", "Fence 1"},
			{"committed 1", "Answer committed, Done"},
		}},
		{"forgotten unknown", "commit.RuleForgottenUnknown", 1, []txn.ShardID{1}, script{
			{"timestamp 10", "CommitOnePhase 1"},
			{"lost 1", "Fence 1"},
			{"forgotten 1", "Answer unknown forgotten, Done"},
		}},
		{"cancelled unknown", "commit.RuleCancelledUnknown", 1, []txn.ShardID{1}, script{
			{"timestamp 10", "CommitOnePhase 1"},
			{"cancelled", "Answer unknown"},
		}},
		{"committed everywhere", "commit.RuleCommittedEverywhere", 1, both(), script{
			{"timestamp 10", prepareBoth},
			{"lost 2", "Fence 2"},
			{"committed 2", commitBoth},
		}},
		{"end when applied", "commit.RuleEndWhenApplied", 1, both(), script{
			{"timestamp 10", prepareBoth},
			{"prepared 1", ""},
			{"prepared 2", commitBoth},
		}},
		{"attempt span", "commit.RuleAttemptSpan", 1, []txn.ShardID{1}, script{
			{"timestamp 10", "CommitOnePhase 1"},
			{"refused:read by later 1", "WantTimestamp"},
			{"timestamp 2000000000", "Answer aborted (read by later) rerun, Done"},
		}},
	}
}
