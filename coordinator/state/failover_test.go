package state

import (
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/viewline/viewline/txn"
)

// failovers is a group of three in which the primary's role moves from one replica to another.
type failovers struct {
	state    *State
	replicas [3]*Oracle
	clocks   [3]uint64
	log      []RaiseMark // proposed, not yet applied
	leader   int
	last     txn.Timestamp // issued by a primary during its term

	// deposed is the replica that has lost the primary role without knowing it, or -1. Its successor inherited a
	// high-water mark.
	deposed              int
	deposedLast, inherit txn.Timestamp
}

// change makes another replica the primary. Earlier proposals are either applied before it takes over, or lost.
func (f *failovers) change(t *rapid.T) {
	if !rapid.Bool().Draw(t, "lost") {
		for _, operation := range f.log {
			_ = f.state.Apply(operation)
		}
	}
	f.log = nil
	if f.deposed >= 0 {
		f.replicas[f.deposed].StepDown()
	}
	f.deposed, f.deposedLast, f.inherit = f.leader, f.last, f.state.Mark()
	f.leader = rapid.IntRange(0, 2).Draw(t, "leader")
	if f.deposed == f.leader || rapid.Bool().Draw(t, "hears of it") {
		f.replicas[f.deposed].StepDown()
		f.deposed = -1
	}
	f.replicas[f.leader].lead(f.state.Mark())
}

// apply applies the oldest operation on all replicas.
func (f *failovers) apply() {
	if len(f.log) == 0 {
		return
	}
	if f.state.Apply(f.log[0]) == nil {
		f.replicas[f.leader].Raised(f.log[0].Mark)
	}
	f.log = f.log[1:]
	for _, replica := range f.replicas {
		replica.Applied(f.state.Mark())
	}
}

func (f *failovers) allocate(t *rapid.T) {
	count := rapid.Uint32Range(1, txn.TimestampsMax).Draw(t, "count")
	first, err := f.replicas[f.leader].Allocate(f.clocks[f.leader], count)
	if err != nil {
		require.ErrorIs(t, err, ErrMark)
		return
	}
	require.Greater(t, first, f.last)
	f.last = first + txn.Timestamp(count) - 1
	require.LessOrEqual(t, f.last, f.state.Mark())
}

// allocateLate lets the deposed primary serve a request whose read barrier had succeeded.
func (f *failovers) allocateLate(t *rapid.T) {
	if f.deposed < 0 {
		return
	}
	if first, err := f.replicas[f.deposed].Allocate(f.clocks[f.deposed], 1); err == nil {
		require.Greater(t, first, f.deposedLast)
		require.LessOrEqual(t, first, f.inherit, "its successor's")
		f.deposedLast = first
	}
}

// TestTimestampsOverFailovers: for any sequence of requests, changes of primary, late operations and clock jumps,
// timestamps increase in the order in which the current primaries issue them, and none is above the high-water mark. A
// primary that has lost its role without knowing it issues no timestamps that its successors may issue.
func TestTimestampsOverFailovers(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		f := &failovers{state: New(), deposed: -1}
		for i := range f.replicas {
			f.replicas[i] = NewOracle()
			f.clocks[i] = rapid.Uint64Range(0, 20_000).Draw(t, "clock")
		}
		f.replicas[f.leader].lead(f.state.Mark())
		for range rapid.IntRange(1, 200).Draw(t, "steps") {
			switch rapid.IntRange(0, 9).Draw(t, "what") {
			case 0:
				f.change(t)
			case 1, 2:
				f.clocks[f.leader] = uint64(max(0, int64(f.clocks[f.leader])+rapid.Int64Range(-3000, 5000).Draw(t, "jump")))
			case 3, 4:
				if mark, need := f.replicas[f.leader].NeedMark(f.clocks[f.leader]); need {
					f.log = append(f.log, RaiseMark{Mark: mark})
				}
			case 5, 6:
				f.apply()
			case 7:
				f.allocateLate(t)
			default:
				f.allocate(t)
			}
		}
	})
}
