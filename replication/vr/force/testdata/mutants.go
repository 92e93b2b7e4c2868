package force

import "github.com/viewline/viewline/internal/omit"

func (p *Plan) omits(rule omit.Rule) bool { return p.omitted.Has(rule) }
