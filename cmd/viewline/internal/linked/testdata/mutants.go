package linked

import "github.com/viewline/viewline/internal/base/omit"

// omitted is global because the guard has no state.
var omitted omit.Set

// SetOmitted disables rules, for all structures.
func (Structure) SetOmitted(rules omit.Set) { omitted = rules }
