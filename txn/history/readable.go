package history

import "github.com/viewline/viewline/txn"

// ReadableAt reports whether this replica can read as of a timestamp by itself, primary or not: nothing can commit at or
// below it any more, and the versions are still there. No stamp has to rise for that.
func (s *State) ReadableAt(ts txn.Timestamp) bool {
	return (ts <= s.Resolved() || s.omits(RuleResolved)) && (ts >= s.versions.horizon || s.omits(RuleSnapshotHorizon))
}

// PageAt reads a page as of a timestamp for which ReadableAt holds.
func (p *Primary) PageAt(scan Scan) Page { return p.readPage(scan, false) }
