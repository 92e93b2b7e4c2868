package shardserver

import (
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	pb "github.com/viewline/viewline/proto/viewline/v1"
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

func TestARestoreCanDropTheStateFirst(t *testing.T) {
	for _, drops := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			c := newCluster(t, 1, 3, func(o *Options) { o.DropsBeforeRestore, o.PeriodicMarks = drops, true })
			defer c.close()
			read := snapshotRequest((&sequence{}).put(t, c, 1, c.key(1, 0), "value"), c.key(1, 0))
			read.GetSnapshot().Anywhere = true
			pass(5 * time.Second)
			backup := c.shards[1].servers[1]
			want := ask(t, backup, read)
			require.Nil(t, want.GetError())

			checkpoint := checkpointOf(t, backup)
			loading := io.TeeReader(checkpoint, observedWriter(func() {
				require.Equal(t, drops, sizesOf(backup).Versions == 0)
				if drops {
					requireCode(t, pb.Code_CODE_NOT_PRIMARY, ask(t, backup, read))
				}
			}))
			require.NoError(t, backup.Machine().Restore(loading))
			require.True(t, proto.Equal(want, ask(t, backup, read)))
		})
	}
}
