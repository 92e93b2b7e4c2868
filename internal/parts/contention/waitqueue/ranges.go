package waitqueue

import (
	"slices"
	"sort"
	"strings"

	"github.com/viewline/viewline/txn"
)

// rangeSet is a set of keys, as ascending ranges that neither overlap nor touch.
type rangeSet []txn.Range

// unionOf returns the keys in the ranges of a commit.
func unionOf(entries []txn.RangeEntry, buffer []txn.Range) rangeSet {
	for i := range entries {
		buffer = append(buffer, entries[i].Range)
	}
	slices.SortFunc(buffer, func(a, b txn.Range) int { return strings.Compare(a.From, b.From) })
	set := rangeSet(buffer[:0])
	for _, r := range buffer {
		first, _, merged := set.merge(r)
		set = append(set[:first], merged)
	}
	return set
}

func (s rangeSet) contains(key string) bool {
	_, found := s.find(key)
	return found
}

// find returns the range that contains a key.
func (s rangeSet) find(key string) (_ txn.Range, found bool) {
	after := sort.Search(len(s), func(i int) bool { return s[i].From > key })
	if after == 0 || !s[after-1].Contains(key) {
		return txn.Range{}, false
	}
	return s[after-1], true
}

func (s rangeSet) overlaps(r txn.Range) bool {
	first := sort.Search(len(s), func(i int) bool { return s[i].To == "" || s[i].To > r.From })
	return first < len(s) && (r.To == "" || s[first].From < r.To)
}

// merge returns the range that must replace s[first:end] to add r to the set.
func (s rangeSet) merge(r txn.Range) (first, end int, merged txn.Range) {
	first = sort.Search(len(s), func(i int) bool { return s[i].To == "" || s[i].To >= r.From })
	end = sort.Search(len(s), func(i int) bool { return r.To != "" && s[i].From > r.To })
	if first < end {
		r.From = min(r.From, s[first].From)
		if to := s[end-1].To; r.To != "" && (to == "" || to > r.To) {
			r.To = to
		}
	}
	return first, end, r
}

// bytes returns the charge for the ranges, without scannerBytes.
func (s rangeSet) bytes() (bytes int) {
	for _, r := range s {
		bytes += rangeBytes + len(r.From) + len(r.To)
	}
	return bytes
}
