package placement

import "github.com/viewline/viewline/internal/base/omit"

type ruleSet = omit.Set

// SetOmitted disables rules.
func (p *Plan) SetOmitted(rules omit.Set) { p.omitted = rules }

func (p *Plan) omits(rule omit.Rule) bool { return p.omitted.Has(rule) }
