package history

import "math/bits"

const (
	// A sweep begins when an array has more than spareSlotsMin unused slots, and one for every spareSlotsRatio in use.
	spareSlotsMin, spareSlotsRatio = 4 * pageItems, 8
	// sweepStepsMax limits the work of one call of sweep, and so the pause that it causes. Passing a slot is one step.
	sweepStepsMax = 1 << 18
)

// slots is a copy-on-write array that gives a new item the lowest unused number. After a peak, its upper pages
// therefore become empty as their items are removed, and sweep frees them.
type slots[T any] struct {
	pages[T]
	taken   numberSet
	used    int
	unswept uint32 // the sweep in progress continues below this number
}

func (s *slots[T]) add(item T) uint32 {
	number := s.taken.addLowest()
	*s.mutable(number) = item
	s.used++
	return number
}

// vacate removes an item. Its number reads as the zero value until the next add or sweep.
func (s *slots[T]) vacate(number uint32) {
	*s.mutable(number) = *new(T)
	s.taken.remove(number)
	s.used--
}

// remove removes an item, and frees the whole array with the last one.
func (s *slots[T]) remove(number uint32) {
	s.vacate(number)
	if s.used == 0 {
		*s = slots[T]{}
	}
}

// sweep continues a pass down the array that frees empty pages. Unless renumber is nil, it is called for each item that
// a dense array would not reach. It may add the item again and vacate its slot, and returns the steps that it took.
func (s *slots[T]) sweep(renumber func(number uint32) (steps int)) {
	if s.unswept == 0 && s.capacity()-s.used > max(s.used/spareSlotsRatio, spareSlotsMin) {
		s.unswept = uint32(len(s.all) * pageItems)
	}
	for steps := 0; int(s.unswept) > s.used; steps++ {
		if steps >= sweepStepsMax {
			return
		}
		s.unswept--
		if renumber != nil && s.taken.hasAny(s.unswept, 1) {
			steps += renumber(s.unswept)
		}
		if s.unswept%pageItems == 0 && !s.taken.hasAny(s.unswept, pageItems) {
			s.freePage(int(s.unswept / pageItems))
		}
	}
	s.unswept = 0
}

// numberSet is a bitmap with a second level for finding the lowest absent number.
type numberSet struct {
	words     []uint64
	full      []uint64 // a bit for each word whose bits are all set
	firstOpen int      // all bits of full[:firstOpen] are set
}

// addLowest adds and returns the lowest number that is not in the set.
func (s *numberSet) addLowest() uint32 {
	for s.firstOpen < len(s.full) && ^s.full[s.firstOpen] == 0 {
		s.firstOpen++
	}
	if s.firstOpen == len(s.full) {
		s.full = append(s.full, 0)
	}
	word := 64*s.firstOpen + bits.TrailingZeros64(^s.full[s.firstOpen])
	if word == len(s.words) {
		s.words = append(s.words, 0)
	}
	bit := bits.TrailingZeros64(^s.words[word])
	s.words[word] |= 1 << bit
	if ^s.words[word] == 0 {
		s.full[s.firstOpen] |= 1 << (word % 64)
	}
	return uint32(64*word + bit)
}

func (s *numberSet) remove(number uint32) {
	word := number / 64
	s.words[word] &^= 1 << (number % 64)
	s.full[word/64] &^= 1 << (word % 64)
	s.firstOpen = min(s.firstOpen, int(word/64))
}

// hasAny reports whether the set has one of count numbers from first on. They must be in the same word.
func (s *numberSet) hasAny(first, count uint32) bool {
	return s.words[first/64]>>(first%64)&(1<<count-1) != 0
}
