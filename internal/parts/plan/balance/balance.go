// Package balance decides which slots and ranges move, so that the shards have equal bytes or equal load. It has no I/O
// or clock; package measure supplies its input.
//
// [Solve] divides the shards into pieces, which are slots or the intervals between sampled keys. It then repeats one
// step: the heaviest shard gives pieces to the lightest, if that lowers the sum of the squared weights enough. All steps
// are planned before any runs, so no key is copied twice. [Auto] decides when the coordinator does this by itself.
package balance

import (
	"cmp"
	"fmt"
	"math"
	"slices"

	"github.com/viewline/viewline/internal/parts/placement"
	"github.com/viewline/viewline/txn"
)

// Measure is a quantity to balance.
type Measure uint8

// The measures.
const (
	Bytes Measure = iota // of the keys and values, without history
	Load                 // requests per second
)

// Amount has a quantity for each Measure.
type Amount [2]float64

func (a *Amount) add(other Amount, sign float64) {
	a[Bytes], a[Load] = a[Bytes]+sign*other[Bytes], a[Load]+sign*other[Load]
}

// These are weights: multiples of the mean shard.
const (
	// gainMin is the gain of moving 5 % across a gap of 10 %.
	gainMin = 0.0025
	// precision is the deviation from a wanted weight that does not matter.
	precision = 0.025
	// rangeMin keeps a growing shard from using up the ranges in small steps.
	rangeMin = 0.1
	// fillMax limits the bytes of a shard that takes load.
	fillMax = 1.25
)

// meanLoadMin is the load below which a sample of the requests is mostly noise.
const meanLoadMin = 20

// Layout says which shard has each key.
type Layout struct {
	Plan  placement.Plan
	Slots [placement.SlotCount]uint32
}

func (l *Layout) hasRanges() bool { return len(l.Plan.Splits) > 0 }

// Shard is what is known about a shard.
type Shard struct {
	ID uint32
	// Leaving is set if it must give up all its slots.
	Leaving bool
	// Total has estimated bytes until there is a Walk.
	Total Amount
	Walk  *Walk
	// Requests has a key of each sampled request, in the order of their arrival.
	Requests []string
}

// Problem is the input of Solve.
type Problem struct {
	Layout
	// Shards has every shard of the layout, and those that may get slots. At least one must stay.
	Shards []Shard
	By     Measure
	// Nothing moves while all shards are within Tolerance of the mean. A mean below MeanBytesMin counts as that.
	Tolerance, MeanBytesMin float64
	// merges is set by Auto, which will merge the ranges that a goal makes adjacent, and then solve again.
	merges bool
}

// Solution is the result of Solve.
type Solution struct {
	// Unwalked are the shards that need a Walk first. If there are any, the other fields are zero.
	Unwalked []uint32
	// Layout has the splits that Goal needs, and leaves every key on its shard.
	Layout
	Goal [placement.SlotCount]uint32
	// After has the expected totals, in the order of Problem.Shards.
	After     []Amount
	CopyBytes float64
	// Reason says why the shards will remain uneven, or is empty.
	Reason string
}

// bin is a shard with the pieces that it will have.
type bin struct {
	*Shard
	weight Amount
	pieces []*piece // in the order of slots and keys
	// needed is set if its weight must be exact, and exhausted if it has nothing to give.
	needed, exhausted bool
}

type solver struct {
	*Problem
	bins, staying []*bin
	// A weight is an amount divided by unit. The mean weight is 1, or less if the unit has its minimum.
	unit, mean Amount
	// slotPadding is added to the bytes of every hash slot, so that a small cluster is balanced by their number.
	slotPadding float64
}

// Solve returns a goal that makes the shards even, or the shards that must be measured for that.
func Solve(p *Problem) *Solution {
	s := newSolver(p)
	for _, b := range s.bins {
		if b.Leaving {
			s.evacuate(b)
		}
	}
	quiet := s.isQuiet()
	if !quiet && !s.isEven() {
		for s.step() {
			continue
		}
	}
	if unwalked := s.unwalked(); len(unwalked) > 0 {
		return &Solution{Unwalked: unwalked}
	}
	solution, err := s.fittingSolution()
	switch {
	case err != nil:
		return newSolver(p).solveAtLimit()
	case quiet:
		solution.Reason = fmt.Sprintf("they have fewer than %d requests a second on average, which is too few to measure",
			meanLoadMin)
	case !s.isEven():
		solution.Reason = s.explain()
	}
	return solution
}

func (s *solver) unwalked() (ids []uint32) {
	for _, b := range s.bins {
		if b.needed && b.Walk == nil && slices.Contains(s.Slots[:], b.ID) {
			ids = append(ids, b.ID)
		}
	}
	return ids
}

func newSolver(p *Problem) *solver {
	s := &solver{Problem: p}
	var total Amount
	for i := range p.Shards {
		b := &bin{Shard: &p.Shards[i]}
		s.bins = append(s.bins, b)
		if !b.Leaving {
			s.staying = append(s.staying, b)
		}
		total.add(b.Total, 1)
	}
	count := float64(len(s.staying))
	s.unit = Amount{max(total[Bytes]/count, p.MeanBytesMin, 1), max(total[Load]/count, meanLoadMin)}
	s.padSlots(s.unit[Bytes]*count - total[Bytes])
	slots := map[uint32][]uint16{}
	for slot, owner := range p.Slots {
		slots[owner] = append(slots[owner], uint16(slot))
	}
	for _, b := range s.bins {
		b.weight = s.weigh(b.Total, len(slots[b.ID]))
		s.mean.add(b.weight, 1/count)
		if b.Walk != nil {
			b.pieces = s.divide(b.Shard, slots[b.ID])
		}
	}
	return s
}

func (s *solver) padSlots(bytes float64) {
	if !s.hasRanges() { // rule: SmallClusterCountsSlots
		s.slotPadding = bytes / placement.SlotCount
	}
}

func (s *solver) weigh(a Amount, slots int) Amount {
	return Amount{(a[Bytes] + s.slotPadding*float64(slots)) / s.unit[Bytes], a[Load] / s.unit[Load]}
}

func (s *solver) isQuiet() bool {
	return s.By == Load && s.unit[Load] == meanLoadMin // rule: QuietLoadIsNoise
}

func (s *solver) isEven() bool {
	isFar := func(b *bin) bool { return math.Abs(b.weight[s.By]-s.mean[s.By]) > s.Tolerance }
	return !slices.ContainsFunc(s.staying, isFar) // rule: Tolerance
}

// ascending returns the shards that stay, from the lightest.
func (s *solver) ascending(by Measure) []*bin {
	return slices.SortedStableFunc(slices.Values(s.staying), func(a, b *bin) int {
		return cmp.Compare(a.weight[by], b.weight[by])
	})
}

// evacuate gives all pieces of a shard to those with the fewest bytes.
func (s *solver) evacuate(source *bin) {
	source.needed = true
	for len(source.pieces) > 0 {
		target := s.ascending(Bytes)[0]
		wanted := demand{by: Bytes, weight: max(s.mean[Bytes]-target.weight[Bytes], precision), room: math.Inf(1)}
		pieces := source.pieces
		if source.weight[Bytes] > wanted.weight+precision {
			if pieces = s.choose(pieces, wanted); len(pieces) == 0 {
				pieces = source.pieces[:1]
			}
		}
		s.move(pieces, source, target)
	}
}

// step lets the heaviest shard give something away, or marks it as exhausted. It returns false if none is left.
func (s *solver) step() bool {
	bins := s.ascending(s.By)
	threshold := s.mean[s.By]
	if s.By == Bytes { // rule: SmallShardsShare
		threshold = min(threshold, bins[0].weight[Bytes]+s.Tolerance)
	}
	for _, source := range slices.Backward(bins) {
		if source.exhausted || source.weight[s.By] <= threshold {
			continue
		}
		for _, target := range bins {
			if half := (source.weight[s.By] - target.weight[s.By]) / 2; half < math.Sqrt(gainMin) {
				break
			}
			source.needed = true
			if pieces := s.offer(source, target, s.room(source, target)); len(pieces) > 0 {
				s.move(pieces, source, target)
				return true
			}
		}
		source.exhausted = true
		return true
	}
	return false
}

// room returns the weight in bytes that a target may take.
func (s *solver) room(source, target *bin) float64 {
	if s.By == Load { // rule: LoadLeavesRoom
		return max(fillMax, source.weight[Bytes]) - target.weight[Bytes] + txn.ValueBytesMax/s.unit[Bytes]
	}
	return math.Inf(1)
}

// offer returns pieces that are worth moving, or none. It prefers those that bring one of the two shards to the mean,
// because more would have to be replaced from a third.
func (s *solver) offer(source, target *bin, room float64) []*piece {
	by, mean := s.By, s.mean[s.By]
	gap := source.weight[by] - target.weight[by]
	toMean := min(source.weight[by]-mean, mean-target.weight[by])
	if s.hasRanges() { // rule: RangesAreLarge
		toMean = max(toMean, min(rangeMin, gap/2))
	}
	movable := slices.DeleteFunc(slices.Clone(source.pieces), func(p *piece) bool { return p.pinned })
	gains := func(pieces ...*piece) bool {
		moved := weightOf(pieces)
		return moved[by]*(gap-moved[by]) >= gainMin && moved[Bytes] <= room
	}
	weights := []float64{gap / 2}
	if toMean > 0 { // rule: StopAtTheMean
		weights = []float64{toMean, gap / 2}
	}
	for _, weight := range weights {
		if pieces := s.choose(movable, demand{by, weight, room}); gains(pieces...) {
			return pieces
		}
	}
	movable = slices.DeleteFunc(movable, func(p *piece) bool { return !gains(p) })
	if len(movable) > 0 { // rule: LargePieceMoves
		return []*piece{slices.MinFunc(movable, compareWeights(by))}
	}
	return nil
}

func (s *solver) move(pieces []*piece, source, target *bin) {
	for _, p := range pieces {
		p.goal = target.ID
	}
	source.weight.add(weightOf(pieces), -1)
	target.weight.add(weightOf(pieces), 1)
	target.pieces, target.needed, target.exhausted = append(target.pieces, pieces...), true, false
	slices.SortFunc(target.pieces, comparePositions)
	source.pieces = slices.DeleteFunc(source.pieces, func(p *piece) bool { return p.goal != source.ID })
}

// A range moves as a whole, and a failure repeats all of it. So a new one has at most partBytes, or 1/partRatio of its
// shard if that is more, unless that would need too many ranges.
const (
	partBytes = 1 << 30
	partRatio = 16
)

// fittingSolution returns the solution with the smallest new ranges that fit in a plan.
func (s *solver) fittingSolution() (*Solution, error) {
	solution, err := s.solution(1)
	for parts := 2.0; err != nil && parts <= partRatio; parts *= 2 { // rule: PartsGrowAtTheLimit
		solution, err = s.solution(parts)
	}
	return solution, err
}

// solution converts the pieces to a goal, with up to some parts in a new range. It fails if there are too many ranges.
func (s *solver) solution(parts float64) (*Solution, error) {
	result := &Solution{Layout: s.Layout, Goal: s.Slots}
	var pieces []*piece
	index := map[uint32]int{}
	for i, b := range s.bins {
		pieces, result.After, index[b.ID] = append(pieces, b.pieces...), append(result.After, b.Total), i
	}
	slices.SortFunc(pieces, comparePositions)
	added, rangeBytes := 0, 0.0
	for i, p := range pieces {
		moves := p.goal != p.owner.ID
		isFull := moves && rangeBytes >= parts*max(partBytes, p.owner.Total[Bytes]/partRatio)
		if p.number == 0 {
			rangeBytes = 0
		} else if p.goal != pieces[i-1].goal || isFull {
			if err := result.Plan.Split(p.from, result.Slots[:]); err != nil {
				return nil, err
			}
			copy(result.Goal[int(p.slot)+added+1:], result.Goal[int(p.slot)+added:])
			added, rangeBytes = added+1, 0
		}
		result.Goal[int(p.slot)+added], rangeBytes = p.goal, rangeBytes+p.amount[Bytes]
		if moves {
			result.After[index[p.owner.ID]].add(p.amount, -1)
			result.After[index[p.goal]].add(p.amount, 1)
			result.CopyBytes += p.amount[Bytes]
		}
	}
	return result, nil
}
