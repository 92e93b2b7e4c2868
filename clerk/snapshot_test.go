package clerk

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
)

// TestViewAgoRefreshesItsTimestampInTheBackground: only the first call waits for the timestamp, and the snapshot has
// the requested age even while the coordinator is unresponsive. All reads have the same timestamp and may go to any
// replica.
func TestViewAgoRefreshesItsTimestampInTheBackground(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		asked, away := 0, false
		ts := func() txn.Timestamp { return txn.TimestampAt(uint64(time.Now().UnixMilli())) }
		var seen []txn.Timestamp
		f := &fake{coordinator: func(*pb.Request) *pb.Response {
			if asked++; away {
				return nil
			}
			return &pb.Response{Body: &pb.Response_Timestamps{Timestamps: &pb.TimestampsResponse{First: uint64(ts()) + uint64(asked), Count: 1}}}
		}, shard: func(request *pb.Request) *pb.Response {
			if scan := request.GetScan(); scan != nil {
				require.True(t, scan.GetAnywhere())
				seen = append(seen, txn.Timestamp(scan.GetTimestamp()))
				return &pb.Response{Body: &pb.Response_Scan{Scan: &pb.ScanResponse{}}}
			}
			require.True(t, request.GetSnapshot().GetAnywhere())
			seen = append(seen, txn.Timestamp(request.GetSnapshot().GetTimestamp()))
			return &pb.Response{Body: &pb.Response_Snapshot{Snapshot: &pb.SnapshotResponse{Values: []*pb.Value{{Present: true}}}}}
		}}
		c, age := dialFake(t, f), 5*time.Second
		view := func() {
			t.Helper()
			seen = nil
			require.NoError(t, c.ViewAgo(t.Context(), age, func(s *Snapshot) error {
				_, err := s.Get(t.Context(), "a")
				for _, err := range s.Scan(t.Context(), Prefix("a"), ScanOptions{}) {
					require.NoError(t, err)
				}
				seen = append(seen, s.Timestamp())
				return err
			}))
			require.Len(t, seen, 3)
			require.Equal(t, []txn.Timestamp{seen[0], seen[0]}, seen[1:])
			require.InDelta(t, ts().Millis()-uint64(age.Milliseconds()), seen[0].Millis(), 3)
		}
		for range 600 { // a minute
			view()
			time.Sleep(100 * time.Millisecond)
		}
		require.InDelta(t, time.Minute/(age/2), asked, 3)
		synctest.Wait()
		away = true
		for range 20 {
			view()
			time.Sleep(100 * time.Millisecond)
		}
		time.Sleep(age)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		require.ErrorIs(t, c.ViewAgo(ctx, age, func(*Snapshot) error { return nil }), ErrUnavailable)
		away = false
	})
}

// TestViewAgoWithABadAge: the error names the problem.
func TestViewAgoWithABadAge(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := dialFake(t, &fake{shard: func(*pb.Request) *pb.Response {
			return &pb.Response{Body: &pb.Response_Error{Error: &pb.Error{
				Code: pb.Code_CODE_SNAPSHOT_TOO_OLD, LimitName: "age in milliseconds", Limit: 120_000, Actual: 3_600_000,
			}}}
		}})
		read := func(s *Snapshot) error {
			_, err := s.Get(t.Context(), "a")
			return err
		}
		err := c.ViewAgo(t.Context(), -time.Second, read)
		require.ErrorIs(t, err, ErrFutureTimestamp)
		require.ErrorContains(t, err, "the age is -1s; it must not be negative")
		for _, age := range []time.Duration{time.Hour, 1<<63 - 1} {
			err = c.ViewAgo(t.Context(), age, read)
			require.ErrorIs(t, err, ErrSnapshotTooOld)
			var limit *txn.LimitError
			require.ErrorAs(t, err, &limit)
			require.Equal(t, txn.LimitError{Name: "age in milliseconds", Limit: 120_000, Actual: 3_600_000}, *limit)
		}
		require.NoError(t, c.Close())
		require.ErrorIs(t, c.ViewAgo(t.Context(), time.Second, read), ErrClosed)
	})
}

// TestViewAtNeedsATimestampThatWasIssued: with any other timestamp it fails immediately, without a request to a shard.
func TestViewAtNeedsATimestampThatWasIssued(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := &fake{} // its shards do not respond
		c := dialFake(t, f)
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		var newest txn.Timestamp
		require.NoError(t, c.View(ctx, func(s *Snapshot) error {
			newest = s.Timestamp()
			return nil
		}))
		for timestamp, want := range map[txn.Timestamp]error{
			0: ErrSnapshotTooOld, newest + 100: ErrFutureTimestamp, ^txn.Timestamp(0): ErrFutureTimestamp, newest: nil,
		} {
			began, called := time.Now(), false
			err := c.ViewAt(ctx, timestamp, func(s *Snapshot) error {
				called = true
				require.Equal(t, timestamp, s.Timestamp())
				return nil
			})
			require.ErrorIs(t, err, want)
			require.Equal(t, want == nil, called)
			require.Less(t, time.Since(began), time.Second)
		}
		require.Zero(t, f.requests())
	})
}
