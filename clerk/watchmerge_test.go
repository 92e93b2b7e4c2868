package clerk

import (
	"cmp"
	"context"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/parts/wire"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
)

// watchPage responds like a shard with a small page size.
func watchPage(all []*pb.Change, request *pb.WatchRequest, random *rand.Rand) *pb.WatchResponse {
	rest := slices.DeleteFunc(slices.Clone(all), func(change *pb.Change) bool {
		return change.GetTimestamp() <= request.GetAfter() ||
			wire.ChangePosition(change).Compare(wire.ChangePosition(request.GetLast())) <= 0
	})
	if len(rest) == 0 {
		return &pb.WatchResponse{Mark: 1000}
	}
	ts := rest[0].GetTimestamp()
	rest = slices.DeleteFunc(rest, func(change *pb.Change) bool { return change.GetTimestamp() > ts })
	if size := 1 + random.IntN(3); size < len(rest) {
		return &pb.WatchResponse{Mark: ts - 1, Changes: rest[:size]}
	}
	return &pb.WatchResponse{Mark: ts, Changes: rest}
}

// TestWatchMergesSplitPages of two shards: each change is returned once, in order, and no progress
// notification interrupts or precedes the changes of a timestamp.
func TestWatchMergesSplitPages(t *testing.T) {
	for seed := range uint64(20) {
		synctest.Test(t, func(t *testing.T) {
			random, changes := rand.New(rand.NewPCG(seed, 1)), [3][]*pb.Change{}
			f := &fake{maps: make(chan *pb.ShardMap, 1), shard: func(request *pb.Request) *pb.Response {
				return &pb.Response{Body: &pb.Response_Watch{Watch: watchPage(changes[request.GetGroup()], request.GetWatch(), random)}}
			}}
			f.maps <- halves()
			f.last = 1 << 40
			c := dialFake(t, f)
			time.Sleep(time.Second)
			var want, got []txn.ChangePosition
			for ts := txn.Timestamp(2); ts < 40; ts += txn.Timestamp(1 + random.IntN(2)) {
				for _, name := range random.Perm(26)[:random.IntN(12)] {
					want = append(want, txn.ChangePosition{TS: ts, Expired: random.IntN(3) == 0, OID: string(rune('a' + name))})
				}
			}
			slices.SortFunc(want, txn.ChangePosition.Compare)
			for _, p := range want {
				shard := c.ShardOf(p.OID)
				changes[shard] = append(changes[shard], &pb.Change{Timestamp: uint64(p.TS), Expired: p.Expired, Oid: []byte(p.OID)})
			}
			last := Event{}
			for event, err := range c.Watch(t.Context(), 1, WatchOptions{Marks: true}, Range{}) {
				require.NoError(t, err)
				require.GreaterOrEqual(t, event.Mark, last.Mark)
				if event.OID != "" {
					require.Greater(t, event.Timestamp, last.Mark)
					got = append(got, event.position())
				}
				if last.Mark < last.Timestamp {
					require.Equal(t, last.Timestamp, event.Timestamp)
				}
				if last = event; event.Mark == 1000 {
					break
				}
			}
			require.Equal(t, want, got, "seed %d", seed)
		})
	}
}

// TestWatchReportsARefusalBeforeAnyMark: a progress notification would tell the caller that the watch is established.
func TestWatchReportsARefusalBeforeAnyMark(t *testing.T) {
	for want, refusal := range map[error]*pb.Error{
		ErrDenied:         {Code: pb.Code_CODE_DENIED},
		ErrSnapshotTooOld: {Code: pb.Code_CODE_SNAPSHOT_TOO_OLD},
		txn.ErrLimit:      {Code: pb.Code_CODE_OVERLOADED, LimitName: wire.WatchLimit + " of a shard", Limit: 1, Actual: 2},
	} {
		synctest.Test(t, func(t *testing.T) {
			c := dialFake(t, &fake{shard: func(*pb.Request) *pb.Response { return &pb.Response{Body: &pb.Response_Error{Error: refusal}} }})
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			var first error
			for _, err := range c.Watch(ctx, 0, WatchOptions{Marks: true}, Key("a")) {
				require.Error(t, err)
				first = cmp.Or(first, err)
			}
			require.ErrorIs(t, first, want)
		})
	}
}

func TestWatchesLeaveSlotsFree(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var parked atomic.Int64
		c := dialFake(t, &fake{shard: func(request *pb.Request) *pb.Response {
			if request.GetWatch() != nil {
				parked.Add(1)
				return nil
			}
			return &pb.Response{Body: &pb.Response_Snapshot{Snapshot: &pb.SnapshotResponse{Values: []*pb.Value{{Present: true}}}}}
		}})
		for range 300 {
			go func() {
				for range c.Watch(t.Context(), 0, WatchOptions{}, Key("a")) {
				}
			}()
		}
		time.Sleep(time.Second)
		require.EqualValues(t, 300, parked.Load())
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
		defer cancel()
		_, err := c.Get(ctx, "a")
		require.NoError(t, err)
	})
}
