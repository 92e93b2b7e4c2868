package rpc

import "github.com/viewline/viewline/internal/base/omit"

type ruleSet = omit.Set

// SetOmitted disables rules.
func (srv *StreamServer) SetOmitted(rules omit.Set) { srv.omitted = rules }
