package shardserver

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/txn"
)

func TestOutcomesAreForgottenEarlyToFitTheirMemory(t *testing.T) {
	const recordBytes = 200
	for _, test := range []struct{ bytesMax, least, most int64 }{{0, 600, 600}, {200 * recordBytes, 190, 220}} {
		synctest.Test(t, func(t *testing.T) {
			c := newCluster(t, 1, 1, func(o *Options) { o.DecisionBytesMax, o.PeriodicMarks = test.bytesMax, true })
			defer c.close()
			s := &sequence{}
			for range 600 {
				s.put(t, c, 1, c.key(1, 0), "value")
				pass(100 * time.Millisecond)
			}
			records := int64(statusOf(c.shards[1].primary()).GetCounters()["decisions"])
			require.GreaterOrEqual(t, records, test.least)
			require.LessOrEqual(t, records, test.most)
		})
	}
}

func TestReadTimestampsFitTheirMemory(t *testing.T) {
	for bytesMax, want := range map[int64]int{0: 50, 1600: 11} {
		synctest.Test(t, func(t *testing.T) {
			c := newCluster(t, 1, 1, func(o *Options) { o.ReadStampBytesMax = bytesMax })
			defer c.close()
			server, s := c.shards[1].primary(), &sequence{}
			late := s.transaction(c.newTimestamp(), []txn.ShardID{1}, "late", c.key(1, 0))
			for n := range 50 {
				require.Nil(t, ask(t, server, snapshotRequest(c.newTimestamp(), c.key(1, n))).GetError())
			}
			require.Equal(t, want, inStep(server, server.primary.ReadTimestampCount))
			verdict := ask(t, server, onePhaseRequest(late)).GetVerdict()
			require.EqualValues(t, txn.StatusRefused, verdict.GetStatus(), "the first read still counts")
		})
	}
}
