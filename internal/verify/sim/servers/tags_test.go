package servers_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	pb "github.com/viewline/viewline/proto/viewline/v1"
)

// Transactions and scans within one hash tag need only its shard: they work while the other shard is down, also after
// a failover.
func TestHashTagNeedsOnlyItsShard(t *testing.T) {
	withRaftInFull(t, 2, func(t *testing.T, w *world) {
		w.layout.Technique, w.layout.Placement = pb.Technique_TECHNIQUE_TAGS, &pb.Placement{Tags: true}
		w.start()
		defer w.close()
		c := w.clerk(t, "clerk")
		defer c.Close()
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		place, err := c.WhoServes(ctx, "orders/{u7}/1")
		require.NoError(t, err)
		require.Equal(t, "u7", place.Tag)
		time.Sleep(time.Second)
		for r := uint32(1); r <= 3; r++ {
			w.nodes[address(3-place.Shard, r)].stop()
		}

		for round := range 2 {
			err := c.Update(ctx, func(tx *clerk.Txn) error {
				count := 0
				for _, err := range tx.Scan(ctx, clerk.Prefix("{u7}/"), clerk.ScanOptions{}) {
					if err != nil {
						return err
					}
					count++
				}
				require.Equal(t, 10*round, count)
				for i := range 10 {
					require.NoError(t, tx.Put(fmt.Sprint("{u7}/", count+i), []byte("x")))
				}
				return tx.Put("orders/{u7}/1", []byte("x"))
			})
			require.NoError(t, err)
			if round == 0 {
				w.primary(place.Shard).stop()
			}
		}
	})
}
