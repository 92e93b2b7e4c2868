package clerk

import (
	"context"
	"slices"
	"time"

	"github.com/viewline/viewline/internal/omit"
	"github.com/viewline/viewline/txn"
)

func (c *Clerk) SetOmitted(rules omit.Set) { c.omitted, c.profiles.omitted = rules, rules }

func (m *scanMerger) keepPosition(before []*shardScan, p *shardScan) *shardScan {
	for _, old := range before {
		if old.shard == p.shard && m.clerk.omitted.Has(ruleRescan) {
			p.rest, p.found = old.rest, old.found
		}
	}
	return p
}

func (w *watchMerge) keepPosition(before []*watchedShard, s *watchedShard) *watchedShard {
	for _, old := range before {
		if old.id == s.id && w.clerk.omitted.Has(ruleRewatch) {
			s.received, s.events = old.received, old.events
		}
	}
	return s
}

func (a *roundsAverage) SetOmitted(rules omit.Set) { a.omitted = rules }

type ruleSet = omit.Set

func (r *reservations) omits(rule omit.Rule) bool { return r.clerk.omitted.Has(rule) }
func (t *Txn) omits(rule omit.Rule) bool          { return t.clerk.omitted.Has(rule) }

// mutated returns the mutant's value if a rule is omitted.
func mutated[T any](omitted bool, mutant, correct T) T {
	if omitted {
		return mutant
	}
	return correct
}

func (r *reservations) mutatedTurn(usual time.Duration) time.Duration {
	return mutated(r.omits(ruleTurnAllowsVariation), usual+turnSlack, turnFor(usual))
}

func (e estimate) withCalls(least int) estimate {
	if e.calls > 0 {
		e.calls = max(e.calls, least)
	}
	return e
}

// mutatedEstimate returns the longest sample or the median instead of the second longest.
func (p *profile) mutatedEstimate(samples *[profileCalls]time.Duration) time.Duration {
	sorted := slices.Sorted(slices.Values(samples[:p.calls]))
	switch {
	case p.omitted.Has(ruleIgnoreLongest):
		return sorted[p.calls-1]
	case p.omitted.Has(ruleCoverSlowFunctions):
		return min(sorted[p.calls/2], secondLongest(samples))
	}
	return secondLongest(samples)
}

// mutatedChoice ignores how often the keys are written, or keeps the first of equal keys.
func (t *profileTable) mutatedChoice(first, second estimate) estimate {
	switch {
	case t.omitted.Has(rulePreferWrittenKey):
		first.writesPercent = second.writesPercent
	case t.omitted.Has(rulePreferLongerWork) && first.total > 0 && first.writesPercent == second.writesPercent:
		return first
	}
	return first.or(second)
}

func (p *profile) mutatedRun(trimmed *[profileCalls]time.Duration) time.Duration {
	if p.omitted.Has(ruleIgnoreLongest) {
		return p.mutatedEstimate(&p.runs)
	}
	return p.mutatedEstimate(trimmed)
}

// mutatedSnapshot reuses the clerk's last timestamp.
func (t *Txn) mutatedSnapshot(ctx context.Context) (txn.Timestamp, bool, error) {
	if last, _ := t.clerk.router.LastTimestamp(); last != 0 && t.omits(ruleSnapshotIsFresh) {
		return last, false, nil
	}
	return t.takeTimestamp(ctx)
}
