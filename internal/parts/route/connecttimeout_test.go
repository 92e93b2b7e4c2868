package route_test

import (
	"context"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	"github.com/viewline/viewline/internal/parts/route"
	pb "github.com/viewline/viewline/proto/viewline/v1"
)

// The connect timeout grows from 1 s to 8 s, for the coordinator's updates and for streams.
func TestADistantClientConnects(t *testing.T) {
	for _, test := range []struct {
		name               string
		coordinator, shard time.Duration // how long connecting takes
		connects           bool
	}{
		{"TLS with a round trip of 280 ms", 1120 * time.Millisecond, 1120 * time.Millisecond, true},
		{"only the shard is distant", 0, 3 * time.Second, true},
		{"the first name server is down", 5 * time.Second, 5 * time.Second, true},
		{"at the limit", 7990 * time.Millisecond, 7990 * time.Millisecond, true},
		{"past the limit", 0, 8010 * time.Millisecond, false},
	} {
		t.Run(test.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var w *world
				dial := grpc.WithContextDialer(func(ctx context.Context, address string) (net.Conn, error) {
					select {
					case <-time.After(map[string]time.Duration{"c1": test.coordinator, "a": test.shard}[address]):
						return w.dial(ctx, address)
					case <-ctx.Done():
						return nil, ctx.Err()
					}
				})
				w = newWorld(t)
				w.node("c1", nil).tell(&pb.WatchMapResponse{Cluster: theCluster[:], Map: theMap(1), Primaries: []*pb.Primary{shardPrimary(1, "a")}})
				w.node("a", after(time.Millisecond))
				r := w.router(func(o *route.Options) { o.Dial = []grpc.DialOption{dial} })
				ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
				defer cancel()
				_, err := r.Do(ctx, route.Call{Group: 1, Resend: true, Request: &pb.Request{Body: &pb.Request_Read{Read: &pb.ReadRequest{}}}})
				require.Equal(t, test.connects, err == nil, "%v", err)
			})
		})
	}
}
