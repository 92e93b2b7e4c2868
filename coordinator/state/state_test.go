package state

import (
	"math"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/parts/placement"
	"github.com/viewline/viewline/txn"
)

func layout() *Map {
	members := []Member{{Replica: 1, Address: "a:1"}, {Replica: 2, Address: "b:1"}, {Replica: 3, Address: "c:1"}}
	return &Map{
		Version: 1, Technique: Hash, Coordinator: Group{Members: members},
		Shards: []Group{{ID: 1, Members: members}, {ID: 2, Members: members}},
		Slots:  placement.Even([]uint32{1, 2}),
	}
}

func TestMap(t *testing.T) {
	m := layout()
	require.NoError(t, m.Validate())
	require.Equal(t, m.Slots[placement.Slot("x")], m.Locate("x"))
	require.Equal(t, uint32(0), m.Group(0).ID)
	require.Equal(t, uint32(2), m.Group(2).ID)
	require.Nil(t, m.Group(3))
	member, found := m.Group(2).Member(3)
	require.True(t, found)
	require.Equal(t, "c:1", member.Address)
	_, found = m.Group(2).Member(4)
	require.False(t, found)
}

func TestMalformedLayouts(t *testing.T) {
	for name, spoil := range map[string]func(*Map){
		"no version":             func(m *Map) { m.Version = 0 },
		"no technique":           func(m *Map) { m.Technique = 0 },
		"unknown technique":      func(m *Map) { m.Technique = 9 },
		"coordinator's group":    func(m *Map) { m.Coordinator.ID = 1 },
		"no coordinator members": func(m *Map) { m.Coordinator.Members = nil },
		"no shard":               func(m *Map) { m.Shards = nil },
		"too many shards":        func(m *Map) { m.Shards = make([]Group, txn.ParticipantsMax+1) },
		"shard 0":                func(m *Map) { m.Shards[0].ID = 0 },
		"a shard twice":          func(m *Map) { m.Shards[1].ID = 1 },
		"descending shards":      func(m *Map) { m.Shards[0].ID = 3 },
		"a shard without member": func(m *Map) { m.Shards[0].Members = nil },
		"too many members":       func(m *Map) { m.Shards[0].Members = make([]Member, membersMax+1) },
		"replica 0":              func(m *Map) { m.Shards[0].Members = []Member{{Replica: 0, Address: "a:1"}} },
		"descending members": func(m *Map) {
			m.Shards[0].Members = []Member{{Replica: 2, Address: "a:1"}, {Replica: 1, Address: "b:1"}}
		},
		"a member twice": func(m *Map) {
			m.Shards[0].Members = []Member{{Replica: 2, Address: "a:1"}, {Replica: 2, Address: "b:1"}}
		},
		"no address":                 func(m *Map) { m.Shards[0].Members = []Member{{Replica: 2, Address: ""}} },
		"a long address":             func(m *Map) { m.Shards[0].Members = []Member{{Replica: 2, Address: strings.Repeat("a", 256)}} },
		"only witnesses":             func(m *Map) { m.Shards[0].Members = []Member{{Replica: 2, Address: "a:1", Witness: true}} },
		"a slot of an unknown shard": func(m *Map) { m.Slots[5] = 3 },
		"a slot of group 0":          func(m *Map) { m.Slots[5] = 0 },
	} {
		t.Run(name, func(t *testing.T) {
			m := layout()
			spoil(m)
			require.ErrorIs(t, m.Validate(), ErrLayout)
			s := New()
			require.ErrorIs(t, s.Apply(Bootstrap{Map: m}), ErrLayout)
			require.Nil(t, s.Map(), "no effect")
			_, err := Restore(5, m)
			require.ErrorIs(t, err, ErrLayout)
		})
	}
}

func TestApplyIsTotal(t *testing.T) {
	s := New()
	require.ErrorIs(t, s.Apply(Bootstrap{}), ErrLayout)
	require.Error(t, s.Apply(nil))
	require.NoError(t, s.Apply(RaiseMark{Mark: math.MaxUint64}))
	require.Equal(t, txn.Timestamp(math.MaxUint64), s.Mark())
	restored, err := Restore(s.Mark(), nil)
	require.NoError(t, err)
	require.Equal(t, s.Mark(), restored.Mark())
	require.Nil(t, restored.Map())
}

// TestCounterOverflow: if more timestamps are issued in a millisecond than its counter allows, they continue in the
// next one.
func TestCounterOverflow(t *testing.T) {
	p := newPrimary("", New())
	last := txn.Timestamp(0)
	for range 6 { // 6 times 65,536 is more than 18 bits
		first, err := p.next(7000, txn.TimestampsMax)
		require.NoError(t, err)
		require.Greater(t, first, last)
		last = first + txn.TimestampsMax - 1
	}
	require.Equal(t, uint64(7001), last.Millis())
	first, err := p.next(7000, 1)
	require.NoError(t, err)
	require.Equal(t, last+1, first)
}

// TestMarkIsRaisedAheadOfNeed: a new high-water mark is requested exactly when half of the last one is used up, so that
// normally no request has to wait.
func TestMarkIsRaisedAheadOfNeed(t *testing.T) {
	p := newPrimary("", New())
	mark, need := p.oracle.NeedMark(10_000)
	require.True(t, need)
	require.Equal(t, txn.TimestampAt(10_000+headroomMillisDefault), mark)
	p.raise(10_000)
	require.EqualValues(t, headroomMillisDefault-headroomMillisDefault/2+1, p.oracle.MillisToNextMark(10_000))
	require.EqualValues(t, 1, p.oracle.MillisToNextMark(10_000+headroomMillisDefault))
	_, need = p.oracle.NeedMark(10_000 + headroomMillisDefault - headroomMillisDefault/2)
	require.False(t, need)
	mark, need = p.oracle.NeedMark(10_001 + headroomMillisDefault - headroomMillisDefault/2)
	require.True(t, need)
	require.Equal(t, txn.TimestampAt(10_001+2*headroomMillisDefault-headroomMillisDefault/2), mark)
	_, err := p.oracle.Allocate(10_001+headroomMillisDefault-headroomMillisDefault/2, 1)
	require.NoError(t, err, "requests are served meanwhile")

	_, need = NewOracle().NeedMark(10_000)
	require.False(t, need, "only the primary needs one")
}

// TestReady: if Ready returns true, the largest request succeeds; and after a requested high-water mark is applied,
// Ready returns true.
func TestReady(t *testing.T) {
	p := newPrimary("", New())
	require.False(t, p.oracle.Ready(10_000), "no high-water mark yet")
	p.raise(10_000)
	for now := uint64(10_000); now < 10_100+headroomMillisDefault; now += 7 {
		probe := *p.oracle
		_, err := probe.Allocate(now, txn.TimestampsMax)
		require.Equal(t, p.oracle.Ready(now), err == nil, "at %d ms", now)
	}
	require.False(t, p.oracle.Ready(10_100+headroomMillisDefault))
	p.raise(10_100 + headroomMillisDefault)
	require.True(t, p.oracle.Ready(10_100+headroomMillisDefault))
	p.oracle.StepDown()
	require.False(t, p.oracle.Ready(10_000))

	s, err := Restore(math.MaxUint64, nil)
	require.NoError(t, err)
	require.True(t, newPrimary("", s).oracle.Ready(1), "once timestamps are exhausted, each request gets an error")
}

// TestClockBeyondTimestamps: a clock beyond the last millisecond of a timestamp causes neither an overflow nor a
// panic.
func TestClockBeyondTimestamps(t *testing.T) {
	p := newPrimary("", New())
	first, err := p.next(math.MaxUint64, 1)
	require.NoError(t, err)
	require.Equal(t, txn.TimestampAt(millisMax), first)
	require.Equal(t, txn.Timestamp(math.MaxUint64), p.state.Mark())
	_, need := p.oracle.NeedMark(math.MaxUint64)
	require.False(t, need)
}
