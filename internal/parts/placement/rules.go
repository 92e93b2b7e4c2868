package placement

import "github.com/viewline/viewline/internal/base/omit"

// The rules that keep a scan complete. Tests disable each of them.
const (
	// RuleRangeTag: a range is limited to the slot of a hash tag only if every key in it has that tag.
	RuleRangeTag omit.Rule = iota
)
