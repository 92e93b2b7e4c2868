package shardserver

import (
	"encoding/hex"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"github.com/viewline/viewline/internal/parts/placement"
	"github.com/viewline/viewline/txn/history"
)

// Placement by hash is stored as releases without placement plans wrote it.
func TestHashPlacementEncodingIsStable(t *testing.T) {
	own := history.AssignSlots{MapVersion: 2, Shard: 1, Slots: []uint16{0, 5, 1023}}
	operation, err := encodeOperation(assignSlotsOperation(own))
	require.NoError(t, err)
	require.Equal(t, "080192010a080210011a040005ff07", hex.EncodeToString(operation))
	record, err := checkpointRecord(history.Header{
		Shard: 1, Applied: 9, LeadNumber: 2, LeadView: 3, Owned: true, MapVersion: 2, Slots: own.Slots, Format: 3, Commits: 4,
	})
	require.NoError(t, err)
	header, err := proto.Marshal(record)
	require.NoError(t, err)
	require.Equal(t, "0a1908021001180220035009580160026a040005ff077803800104", hex.EncodeToString(header))
}

// A shard refuses keys outside its range, also after restoring a checkpoint.
func TestAShardServesItsRange(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 2, 1, func(o *Options) {
			router := o.Router.(*cluster)
			router.plan = placement.Plan{Splits: []string{"m"}, Pins: []placement.Pin{{OID: "b", Slot: 1}}}
			for slot := range router.slots {
				router.slots[slot] = uint32(min(slot, 1) + 1)
			}
		})
		defer c.close()
		time.Sleep(time.Minute)
		for oid, shard := range map[string]uint32{"a": 1, "b": 2, "l": 1, "m": 2} {
			for id := range c.shards {
				server := c.shards[id].servers[0]
				owns := uint32(id) == shard
				require.Equal(t, owns, inStep(server, func() bool { return server.state.Owns(oid) }), "%q on shard %d", oid, id)
			}
		}
		server := c.shards[1].servers[0]
		restored := otherReplica(t)
		require.NoError(t, restored.Machine().Restore(checkpointOf(t, server)))
		require.True(t, inStep(restored, func() bool { return restored.state.Owns("a") && !restored.state.Owns("b") }))
		require.Equal(t, inStep(server, server.state.Hash), inStep(restored, restored.state.Hash))
	})
}
