// Package era tells a shard that its group was forced, so that it can refuse readers that may have seen lost writes.
//
// View-numbers are divided into eras, and only a force moves a group to a later one. Every replica learns the view, so
// any primary can compare its era with that of the last term in the log. If they differ, it begins a reset term, which
// refuses all reads below its floor. docs/internals/LINEAGE.md describes the protocol.
package era

// views is the length of an era. At one view change a second, a group would need 30 years to leave its era.
const views = 1_000_000_000

// ForcedView returns the view in which a forced group starts, given the highest one on its disks.
func ForcedView(highest uint64) uint64 { return highest + views + 1 }

// IsReset reports whether a term that has logged this view is a reset term. Such a term logs the first number of its
// era, which ForcedView skips.
func IsReset(termView uint64) bool { return termView > 0 && termView%views == 0 }

// TermView returns the view that a new term logs. last is the one that the previous term has logged, and resetting is
// set if that is a reset term whose floor is still above the version horizon.
func TermView(view, last uint64, resetting bool) uint64 {
	if resetting || view/views > last/views {
		return view - view%views
	}
	return view
}
