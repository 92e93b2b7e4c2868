package clerk

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
)

// One EndTxn batches all finished transactions of a shard. It is sent after a short delay or when it is full, and the
// last batch is sent before Close returns.
func TestOneRequestEndsManyTransactions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ended := map[uint32][]int{}
		f := &fake{shard: func(request *pb.Request) *pb.Response { // called with the fake's lock held
			ended[request.GetGroup()] = append(ended[request.GetGroup()], len(request.GetEndTxn().GetIds()))
			return &pb.Response{Body: &pb.Response_EndTxn{EndTxn: &pb.EndTxnResponse{}}}
		}}
		c := dialFake(t, f)
		requireEnded := func(want map[uint32][]int) {
			f.mu.Lock()
			defer f.mu.Unlock()
			require.Equal(t, want, ended)
		}
		end := func(shard txn.ShardID, count int) {
			for i := range count {
				c.ends.add(shard, txn.TxnID{Clerk: c.id, Sequence: uint64(i) + 1, Home: 1})
			}
		}
		end(1, endBatchMax+3)
		end(2, 5)
		synctest.Wait()
		requireEnded(map[uint32][]int{1: {endBatchMax}})
		time.Sleep(endBatchDelay)
		synctest.Wait()
		requireEnded(map[uint32][]int{1: {endBatchMax, 3}, 2: {5}})
		time.Sleep(time.Minute)
		end(2, 7)
		require.NoError(t, c.Close())
		requireEnded(map[uint32][]int{1: {endBatchMax, 3}, 2: {5, 7}})
	})
}
