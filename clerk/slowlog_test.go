package clerk

import (
	"bytes"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
)

// logTo makes a clerk log into a buffer, without timestamps.
func logTo(c *Clerk) *bytes.Buffer {
	var lines bytes.Buffer
	c.options.Logger = slog.New(slog.NewTextHandler(&lines, &slog.HandlerOptions{ReplaceAttr: func(_ []string, a slog.Attr) slog.Attr {
		if a.Key == slog.TimeKey {
			return slog.Attr{}
		}
		return a
	}}))
	return &lines
}

// TestASlowUpdateIsLogged: the log line breaks down the latency and names the conflicting transaction.
func TestASlowUpdateIsLogged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		other := txn.Attempt{ID: txn.TxnID{Home: 1, Sequence: 77}, Number: 1, TS: 5}
		commits, piggybacked := 0, uint64(0)
		c := dialFake(t, &fake{shard: func(request *pb.Request) *pb.Response { // called with the fake's lock held
			part := request.GetCommitOnePhase().GetTransaction()
			if part == nil {
				time.Sleep(300 * time.Millisecond)
				answer := found(nil)(request)
				answer.GetRead().Timestamp, piggybacked = piggybacked, 1000 // every read after the first had to wait
				return answer
			}
			time.Sleep(200 * time.Millisecond)
			if commits++; commits > 1 {
				return found(nil)(request)
			}
			refused := verdictOn(request, pb.Status_STATUS_ABORTED, pb.Reason_REASON_STALE_READ, part.GetAttempt())
			verdict := refused.GetVerdict()
			verdict.Op, verdict.View, verdict.Other = 9, 3, &pb.Attempt{
				Id: &pb.TxnID{Clerk: other.ID.Clerk[:], Sequence: 77, Home: 1}, Number: 1, Timestamp: 5,
			}
			for i := range 1000 {
				verdict.Oids = append(verdict.Oids, fmt.Appendf(nil, "%d%s", i, strings.Repeat("x", 1000)))
			}
			return refused
		}})
		lines := logTo(c)
		runs := 0
		require.NoError(t, c.Update(t.Context(), func(tx *Txn) error {
			runs++
			time.Sleep(time.Second)
			_, err := tx.Get(t.Context(), "a")
			return errors.Join(err, tx.Put("a", nil))
		}))
		require.Equal(t, 2, runs)
		line := lines.String()
		t.Log(line)
		for _, part := range []string{
			"level=INFO", "slow transaction", "function=2s", "reads=300ms", "turn=300ms", "commit=400ms", "result=committed", "runs=2", "attempts=2",
			`conflicts="stale read: 1"`, "stale read on ", "and 995 more", other.String(), "shard 1, view 3",
		} {
			require.Contains(t, line, part)
		}
		require.Equal(t, 1, strings.Count(line, "\n"))
		require.Less(t, len(line), 2000)
	})
}

// TestScanTimeCountsAsReads.
func TestScanTimeCountsAsReads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := dialFake(t, &fake{shard: func(request *pb.Request) *pb.Response {
			time.Sleep(300 * time.Millisecond)
			if request.GetScan() == nil {
				return found(nil)(request)
			}
			return &pb.Response{Body: &pb.Response_Scan{Scan: &pb.ScanResponse{}}}
		}})
		lines := logTo(c)
		require.NoError(t, c.Update(t.Context(), func(tx *Txn) error {
			time.Sleep(time.Second)
			for _, err := range tx.Scan(t.Context(), Prefix("a"), ScanOptions{}) {
				return err
			}
			return nil
		}))
		require.Contains(t, lines.String(), "function=1s reads=300ms")
	})
}

// TestOnlySlowUpdatesAreLogged, and not too many of them.
func TestOnlySlowUpdatesAreLogged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := dialFake(t, &fake{shard: found(nil)})
		lines := logTo(c)
		take := func(limit time.Duration, times int, want ...string) {
			t.Helper()
			for range times {
				require.EqualError(t, c.Update(t.Context(), func(*Txn) error {
					time.Sleep(limit)
					return errors.New("mine")
				}), "mine")
			}
			require.Equal(t, len(want), strings.Count(lines.String(), "\n"), lines.String())
			for _, part := range want {
				require.Contains(t, lines.String(), part)
			}
			lines.Reset()
		}
		take(time.Second, 1)
		take(2*time.Second, slowLogsPerMinute+3, slices.Repeat([]string{"result=failed"}, slowLogsPerMinute)...)
		time.Sleep(time.Minute)
		take(2*time.Second, 1, "held_back=3")
		c.options.SlowUpdate = -1
		take(10*time.Second, 1)
		c.options.SlowUpdate, c.options.Logger = time.Second, slog.New(slog.DiscardHandler)
		require.Nil(t, c.newTrace(t.Context()), "nothing is measured unless it is needed")
	})
}
