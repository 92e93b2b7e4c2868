package coordinator

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	pb "github.com/viewline/viewline/proto/viewline/v1"
)

// Each case gives the count of requests of the move's target. The source has none.
func TestTheMoverPausesWhileClientsNeedTheCluster(t *testing.T) {
	const duration, round, hangs = 20 * time.Second, 10 * time.Millisecond, ^uint64(0)
	const paced = 1.0 / (1 + pauseRatio)
	every := func(interval time.Duration) func(time.Duration) uint64 {
		return func(now time.Duration) uint64 { return 1 + uint64(now/interval) }
	}
	load := every(time.Millisecond)
	for name, test := range map[string]struct {
		requests func(now time.Duration) uint64
		speed    float64
	}{
		"idle":                {every(time.Hour), 1},
		"a request a second":  {every(time.Second), 0.8 + 0.2*paced},
		"ten times as many":   {every(100 * time.Millisecond), paced},
		"bursts":              {func(now time.Duration) uint64 { return load(now.Truncate(800 * time.Millisecond)) }, paced},
		"the load ends":       {func(now time.Duration) uint64 { return load(min(now, 9*time.Second)) }, (1 + paced) / 2},
		"the load begins":     {func(now time.Duration) uint64 { return load(max(now, 10*time.Second)) }, (1 + paced) / 2},
		"repeated failovers":  {func(now time.Duration) uint64 { return load(duration*2 - now) }, paced},
		"a shard is not well": {func(time.Duration) uint64 { return hangs }, 0.9 * paced},
	} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			shards := func(ctx context.Context, shard uint32, _ *pb.Request) (*pb.Response, error) {
				response := &pb.MoveResponse{Requests: 1}
				if shard == 2 {
					response.Requests = test.requests(time.Since(began))
				}
				if response.GetRequests() == hangs {
					<-ctx.Done()
				}
				return &pb.Response{Body: &pb.Response_Move{Move: response}}, ctx.Err()
			}
			s, err := New(Options{Cluster: [16]byte{1}, CallShard: shards})
			require.NoError(t, err)
			beginMove(t, s)
			m := &mover{server: s, env: s.options.Env}
			require.True(t, m.refresh())
			var copying time.Duration
			for ; time.Since(began) < duration; copying += round {
				time.Sleep(round)
				m.yield(t.Context(), round)
			}
			assert.InDelta(t, test.speed, copying.Seconds()/duration.Seconds(), 0.04, name)
		})
	}
}
