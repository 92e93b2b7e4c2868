package backup

import "github.com/viewline/viewline/internal/base/omit"

func (o *Options) SetOmitted(rules omit.Set) { o.omitted = rules }

func (o *Options) omits(rule omit.Rule) bool { return o.omitted.Has(rule) }

func (r *copier) omits(rule omit.Rule) bool { return r.options.omitted.Has(rule) }

func (t *tracker) omits(rule omit.Rule) bool { return t.omitted.Has(rule) }

type ruleSet = omit.Set
