package terminate

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/base/omit"
	"github.com/viewline/viewline/internal/testing/rulefile"
)

// TestEachRuleIsNeeded runs, for each rule, a script that a machine follows only with the rule.
func TestEachRuleIsNeeded(t *testing.T) {
	covered := map[omit.Rule]bool{}
	for _, test := range []struct {
		name   string
		rule   omit.Rule
		make   maker
		script script
	}{
		{"every prepared", "terminate.RuleEveryPrepared", terminator, script{
			{"start", "Fence 1, Fence 2"},
			{"prepared 1", ""},
		}},
		{"no timeout", "terminate.RuleNoTimeout", terminator, script{
			{"start", "Fence 1, Fence 2"},
			{"lost 2", "WantTimer 20"},
			{"timer", "Fence 2"},
			{"lost 2", "WantTimer 40"},
		}},
		{"forgotten not aborted", "terminate.RuleForgottenNotAborted", outcome, script{
			{"start", "Fence 1 and later"},
			{"forgotten 1", "Answer forgotten, Done"},
		}},
		{"own asked after forgotten", "terminate.RuleOwnFencedAfterForgotten", terminator, script{
			{"start", "Fence 1, Fence 2"},
			{"prepared 1", ""},
			{"forgotten 2", "Fence 1"},
			{"committed 1", "Answer committed, CommitTxn 2"},
		}},
		{"committed everywhere", "terminate.RuleCommittedEverywhere", terminator, script{
			{"start", "Fence 1, Fence 2"},
			{"committed 2", "Answer committed, CommitTxn 1"},
		}},
		{"end when applied", "terminate.RuleEndWhenApplied", terminator, script{
			{"start", "Fence 1, Fence 2"},
			{"prepared 2", ""},
			{"prepared 1", "Answer committed, CommitTxn 1, CommitTxn 2"},
		}},
		{"every later fenced", "terminate.RuleEveryLaterFenced", outcome, script{
			{"start", "Fence 1 and later"},
		}},
		{"outcome asks all", "terminate.RuleOutcomeFencesAll", outcome, script{
			{"start", "Fence 1 and later"},
			{"home 1", "Fence 2"},
			{"aborted 2", "Answer aborted, AbortTxn 1"},
		}},
	} {
		covered[test.rule] = true
		t.Run(test.name, func(t *testing.T) {
			require.NoError(t, runScript(test.make(t, Options{}), test.script))
			if omit.Enabled {
				require.Error(t, runScript(test.make(t, omit.In(omit.Of(test.rule), Options{})), test.script))
			}
		})
	}
	for _, rule := range rulefile.Names(t, ".") {
		require.True(t, covered[rule], "rule %s has no test", rule)
	}
}
