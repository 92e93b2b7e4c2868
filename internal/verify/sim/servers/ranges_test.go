package servers_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	pb "github.com/viewline/viewline/proto/viewline/v1"
)

// Three shards split the key space at g and n, and two keys are pinned. Transactions over all shards commit, even after
// every shard has changed its primary and every coordinator replica has restarted from its log.
func TestRangePlacementSurvivesFailover(t *testing.T) {
	withRaftInFull(t, 3, func(t *testing.T, w *world) {
		w.layout.Technique = pb.Technique_TECHNIQUE_NAMES
		w.layout.Placement = &pb.Placement{
			Splits: [][]byte{[]byte("g"), []byte("n")}, Pins: []*pb.Pin{{Oid: []byte("b"), Slot: 2}, {Oid: []byte("z"), Slot: 0}},
		}
		for slot := range w.layout.Slots {
			w.layout.Slots[slot] = uint32(min(slot, 2) + 1)
		}
		w.start()
		defer w.close()
		places := map[string]uint32{"a": 1, "b": 3, "fz": 1, "g": 2, "mz": 2, "n": 3, "z": 1}
		var oids []string
		for oid := range places {
			oids = append(oids, oid)
		}
		for round := range 3 {
			c := w.clerk(t, fmt.Sprint("clerk", round))
			_, err := put(t, c, time.Minute, oids...)
			require.NoError(t, err)
			for oid, shard := range places {
				require.Equal(t, shard, c.ShardOf(oid), oid)
				ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
				value, err := c.GetLatest(ctx, oid)
				require.NoError(t, err)
				require.Equal(t, "x", string(value))
				place, err := c.WhoServes(ctx, oid)
				cancel()
				require.NoError(t, err)
				require.Equal(t, shard, place.Shard)
				require.Equal(t, oid == "b" || oid == "z", place.Pinned, oid)
				require.Equal(t, place.Pinned, place.From+place.To == "", oid)
				require.True(t, place.From <= oid && (place.To == "" || oid < place.To), "%+v", place)
			}
			require.NoError(t, c.Close())
			restart := w.nodes[address(uint32(round)+1, 1)]
			for r := uint32(1); r <= 3 && round == 0; r++ { // the coordinator, one after the other
				w.nodes[address(0, r)].stop()
				time.Sleep(5 * time.Second)
				w.nodes[address(0, r)].start()
				time.Sleep(5 * time.Second)
			}
			restart.stop()
			time.Sleep(5 * time.Second)
		}
		for shard := uint32(1); shard <= 3; shard++ {
			for r := uint32(2); r <= 3; r++ {
				n := w.nodes[address(shard, r)]
				status := &pb.ReplicaStatus{Counters: map[string]uint64{}}
				n.shard.Describe(status, false)
				require.Zero(t, status.GetCounters()["invariant_breaks"], n.address)
			}
		}
	})
}
