package clerk

import "github.com/viewline/viewline/internal/omit"

func (c *Clerk) SetOmitted(rules omit.Set) { c.omitted = rules }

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
