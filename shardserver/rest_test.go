package shardserver

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	pb "github.com/viewline/viewline/proto/viewline/v1"
)

func TestARestCountsInTheAgeOfASnapshot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, 1, func(o *Options) {
			o.MayRest = func() bool { return true }
			o.ThresholdLag = 10 * time.Second
			o.VersionHorizonLag = 20 * time.Second
			o.RecordHorizonLag = 20 * time.Second
		})
		defer c.close()
		key := c.key(1, 0)
		old := c.newTimestamp()
		(&sequence{}).put(t, c, 1, key, "value")
		pass(5 * time.Minute)
		response := ask(t, c.shards[1].primary(), snapshotRequest(old, key))
		refusal := requireCode(t, pb.Code_CODE_SNAPSHOT_TOO_OLD, response)
		require.InDelta(t, (5 * time.Minute).Milliseconds(), refusal.GetActual(), 2000)
	})
}
