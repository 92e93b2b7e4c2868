package coordinator

import (
	"crypto/sha256"
	"encoding/hex"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/viewline/viewline/coordinator/state"
	pb "github.com/viewline/viewline/proto/viewline/v1"
)

// namesMessage is a layout with two ranges and a pin.
func namesMessage() *pb.ShardMap {
	message := layoutMessage()
	message.Technique = pb.Technique_TECHNIQUE_NAMES
	for slot := range message.Slots {
		message.Slots[slot] = uint32(min(slot, 1) + 1)
	}
	message.Placement = &pb.Placement{Splits: [][]byte{[]byte("m")}, Pins: []*pb.Pin{{Oid: []byte("b"), Slot: 1}}}
	return message
}

// TestHashMapEncodingIsUnchanged pins the bytes that releases without ranges write and read.
func TestHashMapEncodingIsUnchanged(t *testing.T) {
	digest := func(bytes []byte) string {
		sum := sha256.Sum256(bytes)
		return hex.EncodeToString(sum[:8])
	}
	require.Equal(t, "0760a99cd2420ac1", digest(bootstrapBytesIn(t, formatBeforeUsers)))
	s := bootstrapped(t)
	checkpoint, err := encodeCheckpoint(marked(t, 77, s.Map()), 9)
	require.NoError(t, err)
	require.Equal(t, "317244a7d87a703f", digest(checkpoint))
	hash := s.Hash()
	require.Equal(t, "0f24b79d435dbae3", digest(hash[:]))
}

// TestRangeMapEncoding: a map with splits and pins has its own format version in the log and in checkpoints, and
// locates keys by them.
func TestRangeMapEncoding(t *testing.T) {
	layout, err := parseMap(namesMessage())
	require.NoError(t, err)
	encoded := operationBytes(t, state.Bootstrap{Map: layout})
	operation, err := decodeOperation(encoded)
	require.NoError(t, err)
	require.Equal(t, state.Bootstrap{Map: layout}, operation)
	for oid, shard := range map[string]uint32{"a": 1, "b": 2, "l": 1, "m": 2, "z": 2} {
		require.Equal(t, shard, layout.Locate(oid), oid)
	}
	s := state.New()
	require.NoError(t, s.Apply(operation))
	checkpoint, err := encodeCheckpoint(marked(t, 77, s.Map()), 9)
	require.NoError(t, err)
	restored, _, err := decodeCheckpoint(checkpoint)
	require.NoError(t, err)
	require.Equal(t, s.Map(), restored.Map())
	byHash := bootstrapped(t)
	require.NotEqual(t, s.Hash(), byHash.Hash())

	var message pb.CoordinatorOperation
	require.NoError(t, proto.Unmarshal(encoded, &message))
	require.EqualValues(t, namesVersion, message.GetVersion())
	for name, spoil := range map[string]func(*pb.CoordinatorOperation){
		"version 1":           func(o *pb.CoordinatorOperation) { o.Version = 1 },
		"version 3":           func(o *pb.CoordinatorOperation) { o.Version = 3 },
		"technique hash":      func(o *pb.CoordinatorOperation) { o.GetBootstrap().Technique = pb.Technique_TECHNIQUE_HASH },
		"no placement":        func(o *pb.CoordinatorOperation) { o.GetBootstrap().Placement = nil },
		"splits that descend": func(o *pb.CoordinatorOperation) { o.GetBootstrap().Placement.Splits = [][]byte{{2}, {1}} },
		"version 2 for a high-water mark": func(o *pb.CoordinatorOperation) {
			o.Body = &pb.CoordinatorOperation_RaiseMark{RaiseMark: &pb.RaiseMark{Mark: 1}}
		},
	} {
		corrupted := proto.Clone(&message).(*pb.CoordinatorOperation)
		spoil(corrupted)
		bytes, err := proto.Marshal(corrupted)
		require.NoError(t, err)
		_, err = decodeOperation(bytes)
		require.ErrorIs(t, err, errOperation, name)
	}
}

// TestOlderWatchersAreRefused: a clerk that does not know ranges gets an error that says so, and not the map.
func TestOlderWatchersAreRefused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGroup(t, 1, func(o *Options) { o.Layout = namesMessage() })
		n := newNetwork(t, g)
		g.elect(g.members[0], false)
		_, end := n.watch(t, "c1", &pb.WatchMapRequest{Version: 1})
		err := <-end
		require.Equal(t, codes.FailedPrecondition, status.Code(err))
		require.ErrorContains(t, err, "use a newer release")
		update, _ := n.watch(t, "c1", &pb.WatchMapRequest{Version: 1, Placement: true})
		require.Equal(t, pb.Technique_TECHNIQUE_NAMES, (<-update).GetMap().GetTechnique())
	})
}

// TestWatchersWithoutHashTagsAreRefused: support for ranges does not imply support for hash tags.
func TestWatchersWithoutHashTagsAreRefused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		layout := namesMessage()
		layout.Technique, layout.Placement = pb.Technique_TECHNIQUE_TAGS, &pb.Placement{Tags: true}
		g := newGroup(t, 1, func(o *Options) { o.Layout = layout })
		n := newNetwork(t, g)
		g.elect(g.members[0], false)
		maps, end := n.watch(t, "c1", &pb.WatchMapRequest{Version: 1, Placement: true})
		require.Nil(t, <-maps)
		require.ErrorContains(t, <-end, "places keys by hash tags, which this client does not support")
		update, _ := n.watch(t, "c1", &pb.WatchMapRequest{Version: 1, Tags: true})
		require.True(t, (<-update).GetMap().GetPlacement().GetTags())

		layout.Technique = pb.Technique_TECHNIQUE_NAMES
		_, err := parseMap(layout)
		require.ErrorIs(t, err, state.ErrLayout, "a clerk that knows only ranges would accept this map")
	})
}
