package balance

import (
	"cmp"
	"math"
	"slices"
	"strings"
)

// piece is the unit that moves: a hash slot, or a part of a range.
type piece struct {
	slot uint16
	// number counts the earlier pieces of its range, and from is its first key.
	number int
	from   string
	// pinned is set if pinned keys would move with it.
	pinned         bool
	owner          *Shard
	goal           uint32
	amount, weight Amount
	// keys are its part of the sample of the measure that is balanced.
	keys []string
}

func comparePositions(a, b *piece) int {
	return cmp.Or(cmp.Compare(a.slot, b.slot), strings.Compare(a.from, b.from))
}

func compareWeights(by Measure) func(a, b *piece) int {
	return func(a, b *piece) int { return cmp.Compare(a.weight[by], b.weight[by]) }
}

func weightOf(pieces []*piece) (sum Amount) {
	for _, p := range pieces {
		sum.add(p.weight, 1)
	}
	return sum
}

// divide returns the pieces of a shard that has a walk.
func (s *solver) divide(shard *Shard, slots []uint16) []*piece {
	var pieces []*piece
	for _, slot := range slots {
		if !s.hasRanges() || int(slot) <= len(s.Plan.Splits) { // the other slots have no range
			pieces = append(pieces, &piece{slot: slot})
		}
	}
	requests := shard.Requests
	if s.hasRanges() {
		var keys []string
		keys, requests = s.keysToSeparate(shard)
		pieces = s.cut(pieces, keys)
	}
	for _, pin := range s.Plan.Pins {
		s.locate(pieces, pin.OID).pinned = true // rule: PinsStay
	}
	count := func(key string, by Measure, amount float64) {
		p := s.locate(pieces, key)
		p.amount[by] += amount
		if by == s.By {
			p.keys = append(p.keys, key)
		}
	}
	for _, run := range shard.Walk.Runs {
		count(run.Key, Bytes, float64(run.Bytes))
	}
	for _, key := range requests {
		count(key, Load, shard.Total[Load]/float64(len(requests)))
	}
	for _, p := range pieces {
		if !s.hasRanges() {
			p.amount[Bytes] = float64(shard.Walk.SlotBytes[p.slot])
		}
		p.owner, p.goal, p.weight = shard, shard.ID, s.weigh(p.amount, 1)
	}
	return pieces
}

// locate returns the piece of a key. For a key of another shard it returns one that is not in use.
func (s *solver) locate(pieces []*piece, key string) *piece {
	position := piece{slot: s.Plan.Slot(key)}
	if !s.Plan.Pinned(key) {
		position.from = key
	}
	at, found := slices.BinarySearchFunc(pieces, &position, comparePositions)
	if !found {
		at--
	}
	if at < 0 || pieces[at].slot != position.slot {
		return &piece{}
	}
	return pieces[at]
}

// keysToSeparate returns the keys that get a piece each, and the requests that give the pieces their load.
//
// For load, the earlier requests choose the pieces and the later ones weigh them. A load that moves on, as that of
// ascending keys does, then falls into one piece, and no split seems to divide it.
func (s *solver) keysToSeparate(shard *Shard) (keys, requests []string) {
	var stored []string
	for _, run := range shard.Walk.Runs {
		stored = append(stored, run.Key)
	}
	if s.By == Bytes || shard.Leaving {
		return stored, shard.Requests
	}
	half := len(shard.Requests) / 2
	earlier, later := shard.Requests, shard.Requests
	earlier, later = earlier[:half], later[half:] // rule: LoadMustStay
	earlier = slices.Sorted(slices.Values(earlier))
	keys = slices.Clone(earlier)
	for _, key := range later {
		// A hot key moves without the cold keys around it.
		if _, hot := slices.BinarySearch(earlier, key); hot { // rule: HotKeyMovesAlone
			at, _ := slices.BinarySearch(stored, key)
			keys = append(keys, stored[max(at-1, 0):min(at+2, len(stored))]...)
		}
	}
	return keys, later
}

// cut adds a piece between any two adjacent keys of a range.
func (s *solver) cut(ranges []*piece, keys []string) []*piece {
	keys = slices.DeleteFunc(slices.Compact(slices.Sorted(slices.Values(keys))), s.Plan.Pinned)
	pieces, number := slices.Clone(ranges), 0
	for i := 1; i < len(keys); i++ {
		within := s.locate(ranges, keys[i])
		if within != s.locate(ranges, keys[i-1]) {
			number = 0
			continue
		}
		number++
		pieces = append(pieces, &piece{slot: within.slot, number: number, from: separator(keys[i-1], keys[i])})
	}
	slices.SortFunc(pieces, comparePositions)
	return pieces
}

// separator returns the shortest prefix of high that is above low. Every client gets the splits, so they should be
// small, and reveal little of a key.
func separator(low, high string) string {
	common := 0
	for common < len(low) && low[common] == high[common] {
		common++
	}
	return high[:common+1]
}

// demand asks for pieces of about some weight, whose bytes weigh at most room.
type demand struct {
	by           Measure
	weight, room float64
}

func (s *solver) choose(pieces []*piece, wanted demand) []*piece {
	if s.hasRanges() {
		return s.chooseInterval(pieces, wanted)
	}
	return s.chooseSlots(pieces, wanted)
}

// chooseSlots takes the slots that fit, in their order. Empty slots then move in proportion, and with them future keys.
func (s *solver) chooseSlots(pieces []*piece, wanted demand) (chosen []*piece) {
	// Smaller differences in load are noise, and sorting by them would overestimate what moves.
	if wanted.by == Load { // rule: HotSlotsFirst
		pieces = slices.SortedStableFunc(slices.Values(pieces), func(a, b *piece) int {
			return cmp.Compare(int(b.weight[Load]/precision), int(a.weight[Load]/precision))
		})
	}
	var sum Amount
	useful := 0 // the slots after these add nothing
	for _, p := range pieces {
		if sum[wanted.by]+p.weight[wanted.by] > wanted.weight+precision || sum[Bytes]+p.weight[Bytes] > wanted.room {
			continue
		}
		sum.add(p.weight, 1)
		chosen = append(chosen, p)
		if p.weight[wanted.by] > 0 {
			useful = len(chosen)
		}
		if sum[wanted.by]+p.weight[wanted.by]/2 >= wanted.weight {
			break
		}
	}
	return chosen[:useful]
}

// chooseInterval returns the adjacent pieces that come closest to a weight, with few new ranges and few bytes.
func (s *solver) chooseInterval(pieces []*piece, wanted demand) (chosen []*piece) {
	var sum Amount
	lowest, end := math.Inf(1), 0
	for start := range pieces {
		for end = max(end, start); end < len(pieces) && sum[wanted.by] < wanted.weight; end++ {
			next := pieces[end].weight
			if sum[wanted.by]+next[wanted.by] > wanted.weight+precision || sum[Bytes]+next[Bytes] > wanted.room {
				break
			}
			sum.add(next, 1)
		}
		for ; wanted.by == Load && end > start && pieces[end-1].weight[Load] == 0; end-- { // they only add bytes
			sum.add(pieces[end-1].weight, -1)
		}
		if end == start {
			continue
		}
		cost := math.Abs(sum[wanted.by] - wanted.weight)
		cost += splitCost(pieces, start) + splitCost(pieces, end) // rule: FewSplits
		if wanted.by == Load {                                    // rule: FewBytes
			cost += sum[Bytes] / 4
		}
		if cost < lowest {
			lowest, chosen = cost, pieces[start:end]
		}
		sum.add(pieces[start].weight, -1)
	}
	return chosen
}

// splitCost returns what it costs to separate a piece from the one before it.
func splitCost(pieces []*piece, at int) float64 {
	if at == 0 || at == len(pieces) || pieces[at].slot != pieces[at-1].slot || pieces[at].number > pieces[at-1].number+1 {
		return 0
	}
	return precision
}
