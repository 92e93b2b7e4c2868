package grants

import "github.com/viewline/viewline/internal/base/omit"

type ruleSet = omit.Set

func (c *Copy) SetOmitted(rules omit.Set) { c.omitted = rules }

func (c *Copy) SetNow(now int64) { c.now = now }

func (h *Holders) SetOmitted(rules omit.Set) {
	h.omitted = rules
	if h.omits(RuleUntrackedCopy) { // NewHolders has already run
		h.untrackedUntil = 0
	}
}

func (h *Holders) omits(rule omit.Rule) bool { return h.omitted.Has(rule) }
