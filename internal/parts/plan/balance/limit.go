package balance

import (
	"fmt"
	"math"

	"github.com/viewline/viewline/internal/parts/placement"
)

// joinedMax limits the weight of the ranges that are joined into one.
const joinedMax = rangeMin / 2

// solveAtLimit returns a goal that needs no further ranges.
func (s *solver) solveAtLimit() *Solution {
	if s.merges { // rule: JoinSmallRanges
		s.joinSmallRanges()
	}
	if unwalked := s.unwalked(); len(unwalked) > 0 {
		return &Solution{Unwalked: unwalked}
	}
	solution, _ := s.solution(math.Inf(1)) // only a split can fail
	solution.Reason = fmt.Sprintf("the moves need more than %d ranges, or more than %d KiB for their first keys; "+
		"move adjacent ranges to one shard, and join them with viewline shard merge",
		placement.SlotCount, placement.PlanBytesMax>>10)
	return solution
}

// joinSmallRanges gives small ranges to the shard of the range before them. Ascending keys leave many of those behind,
// on alternating shards.
func (s *solver) joinSmallRanges() {
	var ranges [placement.SlotCount][]*piece
	var owners [placement.SlotCount]*bin
	for _, b := range s.bins {
		b.needed = true
		for _, p := range b.pieces {
			ranges[p.slot], owners[p.slot] = append(ranges[p.slot], p), b
		}
	}
	var target *bin
	var joined float64
	for slot, pieces := range ranges {
		source, weight := owners[slot], weightOf(pieces)[Bytes]
		joined += weight
		switch {
		case source == nil || target == nil || pieces[0].pinned,
			joined > joinedMax || weight > max(fillMax-target.weight[Bytes], 0):
			target, joined = source, weight
		case source != target:
			s.move(pieces, source, target)
		}
	}
}
