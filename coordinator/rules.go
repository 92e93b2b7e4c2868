package coordinator

import "github.com/viewline/viewline/internal/base/omit"

// The safety rules of the server, for Options.Omit. Only the mutant build can disable them.
const (
	// RuleCopyReachesCut: a move is done only when the target has every version up to the source's cut.
	RuleCopyReachesCut omit.Rule = iota
)
