package config

import "github.com/viewline/viewline/internal/base/omit"

// omitted is global because the parser has no state.
var omitted omit.Set

// SetOmitted disables rules, for all files.
func (*NodeConfig) SetOmitted(rules omit.Set) { omitted = rules }
