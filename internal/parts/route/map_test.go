package route

import (
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"github.com/viewline/viewline/internal/parts/placement"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
)

func goodMap() *pb.ShardMap {
	slots := placement.Even([]uint32{2, 1})
	return &pb.ShardMap{
		Version: 1, Technique: pb.Technique_TECHNIQUE_HASH,
		Coordinator: &pb.Group{Members: []*pb.Member{{Replica: 1, Address: "c"}}},
		Shards: []*pb.Group{
			{Id: 2, Members: []*pb.Member{{Replica: 2, Address: "b"}, {Replica: 1, Address: "a"}}},
			{Id: 1, Members: []*pb.Member{{Replica: 1, Address: "a"}}},
		},
		Slots: slots[:],
	}
}

func TestMapFromTheWire(t *testing.T) {
	m, err := newMap([16]byte{7}, goodMap())
	require.NoError(t, err)
	require.Equal(t, []Member{{Replica: 1, Address: "a"}, {Replica: 2, Address: "b"}}, m.Members(2), "ascending")
	require.EqualValues(t, 1, m.Shards()[0])
	require.Len(t, m.Slots(1), 512)
	require.Nil(t, m.Members(3))
	require.Zero(t, m.Epoch(3))
	later := goodMap()
	later.Shards[0].Epoch, later.Shards[0].Members[1].Witness = 5, true
	m, err = newMap([16]byte{7}, later)
	require.NoError(t, err)
	require.EqualValues(t, 5, m.Epoch(2))
	require.Zero(t, m.Epoch(1))
	require.Equal(t, []Member{{Replica: 1, Address: "a", Witness: true}, {Replica: 2, Address: "b"}}, m.Members(2))
	require.Equal(t, m.slots[placement.Slot("x")], m.Locate("x"))

	for _, c := range []struct {
		name  string
		spoil func(*pb.ShardMap)
	}{
		{"no version", func(m *pb.ShardMap) { m.Version = 0 }},
		{"unknown technique", func(m *pb.ShardMap) { m.Technique = 9 }},
		{"too few slots", func(m *pb.ShardMap) { m.Slots = m.Slots[1:] }},
		{"a slot of an unknown shard", func(m *pb.ShardMap) { m.Slots[3] = 4 }},
		{"a slot of the coordinator", func(m *pb.ShardMap) { m.Slots[3] = 0 }},
		{"no coordinator", func(m *pb.ShardMap) { m.Coordinator = nil }},
		{"a coordinator that is not group 0", func(m *pb.ShardMap) { m.Coordinator.Id = 3 }},
		{"a shard that is group 0", func(m *pb.ShardMap) { m.Shards[0].Id = 0 }},
		{"a shard twice", func(m *pb.ShardMap) { m.Shards[0].Id = 1 }},
		{"a shard without members", func(m *pb.ShardMap) { m.Shards[0].Members = nil }},
		{"a member without an address", func(m *pb.ShardMap) { m.Shards[0].Members[0].Address = "" }},
		{"witnesses alone", func(m *pb.ShardMap) { m.Shards[1].Members[0].Witness = true }},
		{"a member without a number", func(m *pb.ShardMap) { m.Shards[0].Members[0].Replica = 0 }},
	} {
		t.Run(c.name, func(t *testing.T) {
			wire := goodMap()
			c.spoil(wire)
			_, err := newMap([16]byte{7}, wire)
			require.Error(t, err)
		})
	}
}

// TestMapWithRangePlacement: the map's splits and pins decide, and only the shards that may have keys in a range are
// chosen for it.
func TestMapWithRangePlacement(t *testing.T) {
	message := goodMap()
	for slot := range message.Slots {
		message.Slots[slot] = uint32(min(slot, 1) + 1)
	}
	message.Placement = &pb.Placement{Splits: [][]byte{[]byte("m")}, Pins: []*pb.Pin{{Oid: []byte("b"), Slot: 1}}}
	_, err := newMap([16]byte{7}, message)
	require.Error(t, err, "placement by hash has none")
	message.Technique = pb.Technique_TECHNIQUE_NAMES
	m, err := newMap([16]byte{7}, message)
	require.NoError(t, err)
	for oid, shard := range map[string]txn.ShardID{"a": 1, "b": 2, "l": 1, "m": 2, "z": 2} {
		require.Equal(t, shard, m.Locate(oid), oid)
	}
	require.Equal(t, []txn.ShardID{1}, m.Holding("c", "m"))
	require.Equal(t, []txn.ShardID{2}, m.Holding("m", ""))
	require.Equal(t, []txn.ShardID{1, 2}, m.Holding("a", "c"), "b is pinned")
	message.Placement = nil
	_, err = newMap([16]byte{7}, message)
	require.Error(t, err)
	byHash, err := newMap([16]byte{7}, goodMap())
	require.NoError(t, err)
	require.Equal(t, []txn.ShardID{1, 2}, byHash.Holding("c", "d"))
}

func FuzzMap(f *testing.F) {
	good, err := proto.Marshal(goodMap())
	require.NoError(f, err)
	f.Add(good)
	later := goodMap()
	later.Shards[0].Epoch, later.Shards[0].Members[1].Witness = 5, true
	changed, err := proto.Marshal(later)
	require.NoError(f, err)
	f.Add(changed)
	f.Fuzz(func(t *testing.T, data []byte) {
		var wire pb.ShardMap
		if proto.Unmarshal(data, &wire) != nil {
			return
		}
		m, err := newMap([16]byte{7}, &wire)
		if err != nil {
			return
		}
		require.True(t, m.Has(m.Locate("x")))
		for _, shard := range m.Shards() {
			require.NotEmpty(t, m.Members(uint32(shard)))
		}
	})
}

func TestErrors(t *testing.T) {
	for code := range pb.Code_name {
		e := &Error{Code: pb.Code(code), Message: "words"}
		require.ErrorIs(t, e, e.sentinel())
		require.ErrorContains(t, e, "words")
		uncertain := e.Code == pb.Code_CODE_UNSPECIFIED || e.Code == pb.Code_CODE_OUTCOME_UNKNOWN || e.Code == pb.Code_CODE_INTERNAL
		require.Equal(t, !uncertain, Certain(e), "%v", e.Code)
	}
	require.False(t, Certain(nil))
	require.False(t, Certain(unknown(&Error{Code: pb.Code_CODE_WRONG_SHARD})))
	require.NoError(t, unknown(nil))
}

func TestOptions(t *testing.T) {
	good := Options{Coordinators: []string{"a:1"}}
	require.NoError(t, good.Validate())
	for name, spoil := range map[string]func(*Options){
		"no coordinators":                   func(o *Options) { o.Coordinators = nil },
		"an empty address":                  func(o *Options) { o.Coordinators = []string{""} },
		"a negative limit":                  func(o *Options) { o.CallsMax = -1 },
		"all slots reserved":                func(o *Options) { o.OutstandingMax, o.ReservedForEnd = 4, 4 },
		"minimum backoff above the maximum": func(o *Options) { o.BackoffMin, o.BackoffMax = 2, 1 },
	} {
		o := good
		spoil(&o)
		require.ErrorIs(t, o.Validate(), ErrOptions, name)
	}
}
