package boltfile

import "github.com/viewline/viewline/internal/base/omit"

type ruleSet = omit.Set

// SetOmitted disables rules.
func (p *persister) SetOmitted(rules omit.Set) { p.omitted = rules }

func (p *persister) omits(rule omit.Rule) bool { return p.omitted.Has(rule) }
