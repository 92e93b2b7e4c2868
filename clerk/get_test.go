package clerk

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
)

func snapshotResponse(timestamp uint64, values ...*pb.Value) func(*pb.Request) *pb.Response {
	return func(*pb.Request) *pb.Response {
		response := &pb.SnapshotResponse{Timestamp: timestamp, Values: values}
		return &pb.Response{Body: &pb.Response_Snapshot{Snapshot: response}}
	}
}

// Get returns the value whatever the shard does when it is asked to fetch the timestamp.
func TestGetLetsTheShardFetchItsTimestamp(t *testing.T) {
	const ofShard = 1 << 30
	value := &pb.Value{Present: true, Value: []byte("1")}
	for name, test := range map[string]struct {
		current         func(*pb.Request) *pb.Response
		asked, ordinary int // of three calls, the last of which follows declinedRetryDelay
	}{
		"served":   {snapshotResponse(ofShard, value), 3, 0},
		"declined": {snapshotResponse(0), 2, 3},
		"blocked":  {snapshotResponse(ofShard), 3, 3},
		"moved":    {refuse(pb.Code_CODE_WRONG_SHARD), 3, 3},
	} {
		synctest.Test(t, func(t *testing.T) {
			var asked, ordinary int
			var readAt, reported txn.Timestamp
			f := &fake{shard: func(request *pb.Request) *pb.Response {
				if request.GetSnapshot().GetCurrent() {
					asked++
					readAt = ofShard
					return test.current(request)
				}
				ordinary++
				readAt = txn.Timestamp(request.GetSnapshot().GetTimestamp())
				return snapshotResponse(0, value)(request)
			}}
			c := dialFakeWith(t, f, Options{Hooks: Hooks{Viewed: func(v Viewed) { reported = v.Timestamp }}})
			for _, pause := range []time.Duration{0, 0, 0, declinedRetryDelay} {
				time.Sleep(pause)
				got, err := c.Get(t.Context(), "a")
				synctest.Wait()
				require.NoError(t, err, name)
				require.Equal(t, "1", string(got), name)
				require.NotZero(t, readAt, name)
				require.Equal(t, readAt, reported, name)
			}
			require.Equal(t, test.asked, asked, name)
			require.Equal(t, test.ordinary, ordinary-1, "%s, without the call that finds the primaries", name)
		})
	}
}
