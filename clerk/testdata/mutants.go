package clerk

import (
	"context"

	"github.com/viewline/viewline/internal/base/omit"
	"github.com/viewline/viewline/txn"
)

func (c *Clerk) SetOmitted(rules omit.Set) {
	c.omitted = rules
	c.controls.SetOmitted(rules)
	if c.cache != nil {
		c.cache.omitted = rules
	}
}

func (t *Txn) setOmitted(rules omit.Set) {
	t.set.SetOmitted(rules)
	t.view.omitted = rules
	t.tolerant.omitted = rules
}

func (m *scanMerger) keepPosition(before []*shardScan, p *shardScan) *shardScan {
	for _, old := range before {
		if old.shard == p.shard && m.clerk.omitted.Has(RuleRescan) {
			p.rest, p.found = old.rest, old.found
		}
	}
	return p
}

func (w *watchMerge) keepPosition(before []*watchedShard, s *watchedShard) *watchedShard {
	for _, old := range before {
		if old.id == s.id && w.clerk.omitted.Has(RuleRewatch) {
			s.received, s.events = old.received, old.events
		}
	}
	return s
}

type ruleSet = omit.Set

func (t *Txn) omits(rule omit.Rule) bool { return t.clerk.omitted.Has(rule) }

func (l *txnLock) omits(rule omit.Rule) bool { return l.clerk.omitted.Has(rule) }

func (t *runTimestamps) omits(rule omit.Rule) bool { return t.clerk.omitted.Has(rule) }

func (call *commitCall) omits(rule omit.Rule) bool { return call.clerk.omitted.Has(rule) }

func (m *viewMove) omits(rule omit.Rule) bool { return m.txn.omits(rule) }

// mutated returns the mutant's value if a rule is omitted.
func mutated[T any](omitted bool, mutant, correct T) T {
	if omitted {
		return mutant
	}
	return correct
}

// mutatedSnapshot reuses the clerk's last timestamp.
func (t *Txn) mutatedSnapshot(ctx context.Context) (txn.Timestamp, bool, error) {
	if last, _ := t.clerk.router.LastTimestamp(); last != 0 && t.omits(RuleSnapshotIsFresh) {
		return last, false, nil
	}
	return t.timestamps.take(ctx)
}

// repeatsUncertain treats an attempt as aborted if one of its requests got no verdict.
func (s *stampedCommit) repeatsUncertain(call *commitCall) bool {
	call.mu.Lock()
	defer call.mu.Unlock()
	return call.lastErr != nil && s.txn.omits(RuleStampedAgainAfterAbort)
}

// renewStamp replaces the timestamp for every attempt but the first.
func (call *commitCall) renewStamp(ctx context.Context) {
	if !call.attemptSent.IsZero() {
		call.stamp, _ = call.clerk.router.Timestamp(ctx)
	}
}

// inherit passes the disabled rules on to the options of another package.
func inherit[T any](c *Clerk, options T) T { return omit.In(c.omitted, options) }
