package history

import "slices"

// The cost of renumbering a key and each of its versions, in the steps of slots.sweep.
const renumberKeySteps, renumberVersionSteps = 32, 16

// shrink frees a bounded part of the memory that removed keys and versions have left unused. It changes the numbers of
// keys, which are local to a replica. A snapshot keeps its own pages, and so its own numbers.
func (s *State) shrink() {
	if b := s.versions.base; b != nil && b.unevicted > 0 { // Evict is walking the numbers
		return
	}
	s.objects.sweep(s.versions.renumber)
	s.objects.numbers.Shrink()
	// The items of the other arrays are short-lived or limited in number, so they need not move.
	s.versions.boxes.sweep(nil)
	s.versions.chunks.sweep(nil)
	s.line.objects.sweep(nil)
	s.line.objects.numbers.Shrink()
}

// renumber gives a key the lowest unused number, and returns the cost. It skips a key with several blocks of versions,
// which could take any time to move, and one with a read timestamp of format 1.
func (s *versionStore) renumber(from uint32) (steps int) {
	if o := s.objects.at(from); len(o.old.older()) > 0 || o.readTS != 0 {
		return renumberKeySteps
	}
	to := s.objects.renumber(from)
	for v := range s.ascend(s.objects.at(to), 0, latest) {
		steps += renumberVersionSteps
		s.moveExpiry(from, v.expiry(), 0)
		s.moveExpiry(to, 0, v.expiry())
		if v.ts > s.horizon {
			i, _ := slices.BinarySearchFunc(s.recent, recentVersion{ts: v.ts}, compareBuckets)
			first, _ := slices.BinarySearchFunc(s.recent[i], v.ts, compareVersions)
			passed := slices.IndexFunc(s.recent[i][first:], func(r recentVersion) bool { return r.number == from })
			s.recent[i][first+passed].number = to
			steps += passed / 16 // the other writes of its transaction
		}
	}
	return steps + renumberKeySteps
}
