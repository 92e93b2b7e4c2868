package enroll

import "github.com/viewline/viewline/internal/base/omit"

// omitted is global because the client has no state.
var omitted omit.Set

// SetOmitted disables rules, for all clients and servers.
func (*Server) SetOmitted(rules omit.Set) { omitted = rules }

func (*Server) omits(rule omit.Rule) bool { return omitted.Has(rule) }
