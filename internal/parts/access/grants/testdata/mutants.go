package grants

import "github.com/viewline/viewline/internal/base/omit"

type ruleSet = omit.Set

func (c *Copy) SetOmitted(rules omit.Set) { c.omitted = rules }

func (c *Copy) SetNow(now int64) { c.now = now }
