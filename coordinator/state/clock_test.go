package state

import (
	"fmt"
	"math"
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/txn"
)

// In microseconds.
const (
	second = int64(1_000_000)
	minute = 60 * second
	hour   = 60 * minute
	week   = 7 * 24 * hour
)

// machines is a group whose replicas take turns as primary, each with its own clock.
type machines struct {
	t     *testing.T
	real  int64
	off   []int64 // by how much each clock is ahead
	mute  []bool  // does not report its clock: it is unreachable, or of an older version
	state *State

	leader int
	oracle *Oracle
	time   Time
	last   txn.Timestamp
}

func newMachines(t *testing.T, count int) *machines {
	m := &machines{t: t, real: 1_800_000_000 * second, off: make([]int64, count), mute: make([]bool, count), state: New()}
	m.elect(0)
	return m
}

func (m *machines) reading() Reading {
	var others []int64
	for i, off := range m.off {
		if i != m.leader && !m.mute[i] {
			others = append(others, m.real+off)
		}
	}
	return Read(m.real+int64(m.leader)*hour, m.real+m.off[m.leader], others, len(m.off))
}

// elect makes a replica primary.
func (m *machines) elect(leader int) {
	m.leader, m.oracle = leader, NewOracle()
	m.oracle.lead(m.state.Mark())
	m.time.Begin(m.state.Mark(), m.reading())
}

// pass advances time, with a timestamp each second, and returns by how much the timestamps increased.
func (m *machines) pass(span int64) int64 {
	before := m.last
	for until := m.real + span; m.real < until; m.real += second {
		now := m.time.Millis(m.reading())
		if mark, need := m.oracle.NeedMark(now); need && m.state.Apply(RaiseMark{Mark: mark}) == nil {
			m.oracle.Raised(mark)
		}
		next, err := m.oracle.Allocate(now, 1)
		require.NoError(m.t, err)
		require.Greater(m.t, next, m.last)
		m.last = next
	}
	return 1000 * (int64(m.last.Millis()) - int64(before.Millis()))
}

// ahead returns how far timestamps are ahead of real time.
func (m *machines) ahead() int64 { return 1000*int64(m.last.Millis()) - m.real }

// TestTimestampsAdvanceWithRealTime: the clock of one machine is wrong, ahead or behind, by seconds to weeks, and
// later that of another one. Each may be the primary, and may or may not know the other clocks. Because shards use
// timestamps to decide what to forget, these must advance roughly at the pace of real time: at least seven and at
// most fourteen minutes in every ten.
func TestTimestampsAdvanceWithRealTime(t *testing.T) {
	for seed := range testutil.Size[uint64](20, 100) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			random := rand.New(rand.NewPCG(1, seed))
			m := newMachines(t, 3)
			m.pass(minute)
			for range 20 {
				if random.IntN(2) == 0 { // another clock is wrong now
					clear(m.off)
					m.off[random.IntN(3)] = (1 - 2*random.Int64N(2)) * []int64{second, 9 * second, 11 * second, minute, 8 * hour, week}[random.IntN(6)]
				}
				m.mute = []bool{random.IntN(3) == 0, random.IntN(3) == 0, random.IntN(3) == 0}
				if random.IntN(2) == 0 {
					m.elect(random.IntN(3))
				}
				rose := m.pass(10 * minute)
				require.GreaterOrEqual(t, rose, 7*minute, "off %v, mute %v, leader %d", m.off, m.mute, m.leader)
				require.LessOrEqual(t, rose, 14*minute, "off %v, mute %v, leader %d", m.off, m.mute, m.leader)
			}
		})
	}
}

// TestTimestampsCatchUpAfterAWeekOfDowntime: the cluster starts immediately and without an operator. Its timestamps are
// current as soon as a majority of the clocks is known, even if one machine has lost its clock.
func TestTimestampsCatchUpAfterAWeekOfDowntime(t *testing.T) {
	for name, c := range map[string]struct {
		off  []int64
		mute []bool
		late int64
	}{
		"all clocks are correct":                  {[]int64{0, 0, 0}, make([]bool, 3), 0},
		"one replica is unreachable":              {[]int64{0, 0, 0}, []bool{false, true, false}, 0},
		"the primary's clock is at 1970":          {[]int64{-1_800_000_000 * second, 0, 0}, make([]bool, 3), 0},
		"another replica's clock is a week ahead": {[]int64{0, week, 0}, make([]bool, 3), 0},
		"the others are of an earlier version":    {[]int64{0, 0, 0}, []bool{false, true, true}, week},
		"a group of one":                          {[]int64{0}, make([]bool, 1), 0},
	} {
		t.Run(name, func(t *testing.T) {
			m := newMachines(t, len(c.off))
			m.pass(minute)
			m.real += week
			m.off, m.mute = c.off, c.mute
			m.elect(0)
			m.pass(minute)
			require.InDelta(t, -c.late, m.ahead(), float64(minute))
		})
	}
}

// TestClockAheadForAMoment: a group with one member has no other clock to compare with. Its timestamps follow a clock
// that is eight hours ahead. When the clock is corrected, they continue a little slower until the clock has caught up.
func TestClockAheadForAMoment(t *testing.T) {
	m := newMachines(t, 1)
	m.pass(minute)
	m.off[0] = 8 * hour
	m.pass(minute)
	require.InDelta(t, 8*hour, m.ahead(), float64(minute))
	m.off[0] = 0
	for range 60 {
		require.Greater(t, m.pass(hour), 52*minute)
	}
	m.pass(6 * hour)
	require.InDelta(t, 0, m.ahead(), float64(minute))
}

// TestFirstTimestamps: the timestamps of a new cluster are current even if its first primary's clock is wrong.
func TestFirstTimestamps(t *testing.T) {
	for _, off := range []int64{0, week, -week, -1_800_000_000 * second} {
		m := newMachines(t, 3)
		m.off[0] = off
		m.elect(0)
		m.pass(minute)
		require.InDelta(t, 0, m.ahead(), float64(minute))
	}
}

// TestFailoversDoNotDriveTimestampsAhead: each primary begins at its predecessor's high-water mark, up to three seconds
// ahead of the clock.
func TestFailoversDoNotDriveTimestampsAhead(t *testing.T) {
	m := newMachines(t, 3)
	for i := range 1000 {
		m.elect(i % 3)
		m.pass(10 * second)
		require.Less(t, m.ahead(), 10*second)
	}
}

// TestRead: a minority of wrong clocks moves neither bound beyond the correct clocks.
func TestRead(t *testing.T) {
	for _, c := range []struct {
		own              int64
		others           []int64
		members          int
		earliest, latest int64
	}{
		{100, nil, 1, 100, 100},
		{100, nil, 3, math.MinInt64, math.MaxInt64},
		{100, []int64{900}, 3, 100, 900},
		{900, []int64{100}, 3, 100, 900},
		{900, []int64{100, 101}, 3, 101, 101},
		{1, []int64{100, 101}, 3, 100, 100},
		{100, []int64{1}, 2, 1, 100},
		{100, []int64{1, 101, 900}, 5, 100, 101},
		{100, []int64{900}, 5, math.MinInt64, math.MaxInt64},
		{100, []int64{1, 2, 3}, 1, 2, 3}, // former members still report their clocks
	} {
		r := Read(7, c.own, c.others, c.members)
		require.Equal(t, Reading{steady: 7, Own: c.own, Earliest: c.earliest, Latest: c.latest}, r, "%+v", c)
	}
}
