package turns

import (
	"slices"

	"github.com/viewline/viewline/internal/base/omit"
)

type ruleSet = omit.Set

// SetOmitted disables rules, also in the profiles to which the call adds.
func (c *Call) SetOmitted(rules omit.Set) { c.omitted = rules }

func (c *Call) omits(rule omit.Rule) bool    { return c.omitted.Has(rule) }
func (b Budget) omits(rule omit.Rule) bool   { return b.omitted.Has(rule) }
func (e Estimate) omits(rule omit.Rule) bool { return e.omitted.Has(rule) }

// mutatedEstimate returns the longest of all samples, or the median, instead of the second longest.
func (p *profile) mutatedEstimate(all *durations) int64 {
	switch {
	case p.omits(RuleIgnoreLongest):
		return slices.Max(all[:])
	case p.omits(RuleCoverSlowFunctions):
		return min(slices.Sorted(slices.Values(all[:max(p.calls, 1)]))[p.calls/2], secondLongest(all))
	}
	return secondLongest(all)
}
