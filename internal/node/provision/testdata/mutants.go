package provision

import "github.com/viewline/viewline/internal/base/omit"

// omitted is global because groupSettings has no state.
var omitted omit.Set

// SetOmitted disables rules, for all joins.
func (*joiner) SetOmitted(rules omit.Set) { omitted = rules }
