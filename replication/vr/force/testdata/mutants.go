package force

import "github.com/viewline/viewline/internal/base/omit"

func (p *Plan) omits(rule omit.Rule) bool { return p.omitted.Has(rule) }
