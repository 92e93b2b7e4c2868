package table

import (
	"bytes"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/base/omit"
	"github.com/viewline/viewline/internal/testing/rulefile"
	"github.com/viewline/viewline/internal/testing/testutil"
)

const (
	playSeeds   = 400
	playBatches = 60
)

// TestTableMatchesModel checks that tables agree with the model on random operations of faulty clients, and that all
// cases are covered.
func TestTableMatchesModel(t *testing.T) {
	seeds := uint64(playSeeds)
	if testing.Short() {
		seeds /= 8
	}
	all := coverage{}
	for seed := range seeds {
		p := newPlayer(seed, "")
		require.NoError(t, p.play(playBatches), "seed %d", seed)
		for kind, times := range p.seen {
			all[kind] += times
		}
	}
	t.Logf("%d seeds: %v", seeds, all)
	for _, kind := range kinds() {
		require.Greater(t, all[kind], int(seeds), "%s: too few to prove anything", kind)
	}
	require.Less(t, all["runs"], all["executed"]*9/10, "consecutive requests are applied in one batch")
}

// TestRandomRunsDetectMutants tests the model and its random clients.
func TestRandomRunsDetectMutants(t *testing.T) {
	testutil.SkipUnlessMutants(t)
	for _, rule := range rulefile.Names(t, ".") {
		var err error
		for seed := uint64(0); seed < 50 && err == nil; seed++ {
			if err = newPlayer(seed, omit.Of(rule)).play(playBatches); err != nil {
				t.Logf("rule %s: seed %d: %v", rule, seed, err)
			}
		}
		require.Error(t, err, "the mutant of rule %s was not detected", rule)
	}
}

// endsWith returns a schedule that applies operations one at a time, and requires a status of the last one.
func endsWith(want Status, operations ...[]byte) func(*harness) bool {
	return func(h *harness) bool {
		var last Result
		for _, operation := range operations {
			last = h.one(operation)
		}
		return last.Status == want
	}
}

// ruleSchedules returns a schedule for each rule, which reports whether the table has behaved correctly.
func ruleSchedules() map[omit.Rule]func(*harness) bool {
	first := ask(1, 1, "a")
	long := strings.Repeat("x", 25) // a session has room for one such reply, and so has the table
	of := func(session, nonce uint64) []byte {
		return Request{Session: session, Nonce: nonce, Number: 1, Operation: []byte(long)}.Encode()
	}
	return map[omit.Rule]func(*harness) bool{
		"table.RuleOnce": func(h *harness) bool {
			h.batch(first, first)
			return len(h.executed) == 1
		},
		"table.RuleSameReply":         endsWith(StatusExecuted, first, first),
		"table.RuleBelowWindow":       endsWith(StatusBelowWindow, first, ask(2, 2, "b"), first),
		"table.RuleAboveWindow":       endsWith(StatusAboveWindow, ask(5, 1, "e")),
		"table.RuleDropped":           endsWith(StatusSessionDropped, of(9, 7)),
		"table.RuleNonce":             endsWith(StatusSessionDropped, of(1, 8)),
		"table.RuleAcknowledged":      endsWith(StatusExecuted, ask(5, 2, "e")),
		"table.RuleNeverBack":         endsWith(StatusBelowWindow, first, ask(2, 2, "b"), ask(3, 1, "c"), first),
		"table.RuleSessionsMax":       endsWith(StatusSessionDropped, Register(8), Register(9), first),
		"table.RuleLeastRecentlyUsed": endsWith(StatusExecuted, Register(8), first, Register(9), first),
		"table.RuleSessionReplyBytes": endsWith(StatusReplyDropped, first, ask(2, 1, long), first),
		"table.RuleReplyBytes":        endsWith(StatusReplyDropped, Register(8), of(1, 7), of(2, 8), of(1, 7)),
		"table.RuleInTurn": func(h *harness) bool {
			// The long reply of session 1 evicts that of session 2, although the same batch acknowledges it.
			h.batch(Register(8), of(2, 8))
			h.batch(of(1, 7), ask(2, 2, "b"))
			return h.one(of(2, 8)).Status == StatusReplyDropped
		},
		"table.RuleSettledFirst": func(h *harness) bool { return h.batch(first, first)[1].Status == StatusExecuted },
		"table.RuleFrozen": func(h *harness) bool {
			h.batch(first, ask(2, 1, "b"), ask(3, 1, "c"))
			snapshot := h.Freeze()
			before := frozenBytes(snapshot)
			h.one(ask(4, 2, "d"))
			return bytes.Equal(before, frozenBytes(snapshot))
		},
	}
}

func TestEachRuleIsNeeded(t *testing.T) {
	for rule, isCorrect := range ruleSchedules() {
		options := Options{SessionsMax: 2, WindowMax: 4, SessionReplyBytesMax: 40, ReplyBytesMax: 60}
		require.True(t, isCorrect(newHarness(t, options)), "with rule %s", rule)
		if omit.Enabled {
			omit.Of(rule).Apply(&options)
			require.False(t, isCorrect(newHarness(t, options)), "without rule %s", rule)
		}
	}
}
