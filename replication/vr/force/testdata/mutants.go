package force

import "github.com/viewline/viewline/internal/base/omit"

func (p *Plan) omits(rule omit.Rule) bool { return p.omitted.Has(rule) }

type ruleSet = omit.Set

func (s *DiskState) SetOmitted(rules omit.Set) { s.omitted = rules }

// omittedBy returns the disabled rules of a plan, which come with its disks.
func omittedBy(found []DiskState) omit.Set {
	if len(found) == 0 {
		return ""
	}
	return found[0].omitted
}
