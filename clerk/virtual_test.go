package clerk

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	"github.com/viewline/viewline/internal/base/env"
	"github.com/viewline/viewline/internal/parts/route"
	"github.com/viewline/viewline/internal/verify/sim/virtual"
	pb "github.com/viewline/viewline/proto/viewline/v1"
)

// virtualFake is a fake on a virtual machine.
type virtualFake struct {
	*fake
	env env.Env
}

func (f virtualFake) WatchMap(_ *pb.WatchMapRequest, stream grpc.ServerStreamingServer[pb.WatchMapResponse]) error {
	response := &pb.WatchMapResponse{Cluster: fakeCluster[:], Map: mapOf(1, 1)}
	for {
		if err := stream.Send(response); err != nil {
			return err
		}
		response = &pb.WatchMapResponse{Cluster: fakeCluster[:]}
		if err := env.Sleep(stream.Context(), f.env, time.Second); err != nil {
			return err
		}
	}
}

// play runs callers on one virtual machine that write to another while their connections break. It returns the number
// of successful writes and a hash of the trace. After the given time, if any, the callers' machine crashes.
func play(t *testing.T, seed uint64, crash time.Duration) (written int, hash uint64) {
	w := virtual.New(virtual.Options{
		Seed: seed, Network: virtual.Network{LatencyMin: 100 * time.Microsecond, LatencyMax: 5 * time.Millisecond}, StepsMax: 1_000_000,
	})
	defer w.Close()
	server, client := w.Machine("127.0.0.1:1", virtual.Clock{}), w.Machine("client", virtual.Clock{})
	node, p := server.Start(), client.Start()
	f := virtualFake{fake: &fake{shard: found(nil)}, env: node}
	pb.RegisterSessionServiceServer(node, f)
	pb.RegisterMapServiceServer(node, f)
	for i := range 10 {
		p.AfterFunc(time.Duration(i)*20*time.Millisecond, func() { w.Sever(server, client) })
	}
	if crash > 0 {
		p.AfterFunc(crash, client.Crash)
	}
	p.Go(func() {
		router, err := route.Open(context.Background(), route.Options{
			Coordinators: []string{server.Name()}, Env: p, Connect: func(address string) (route.Connection, error) { return p.Connect(address), nil },
		})
		require.NoError(t, err)
		c := newClerk(router, Options{})
		var callers env.Group
		for i := range 5 {
			callers.Go(p, func() {
				for j := range 10 {
					ctx, cancel := env.WithTimeout(context.Background(), p, time.Second)
					if c.Put(ctx, fmt.Sprint(i, j), nil) == nil {
						written++
					}
					cancel()
				}
			})
		}
		callers.Wait(p)
		require.NoError(t, c.Close())
		w.Stop()
	})
	require.NoError(t, w.Run(time.Minute))
	return written, w.Hash()
}

// TestVirtualMachines: a seed determines the clerk's entire behaviour.
func TestVirtualMachines(t *testing.T) {
	for seed := range uint64(20) {
		written, hash := play(t, seed, 0)
		again, same := play(t, seed, 0)
		require.Greater(t, written, 30)
		require.Equal(t, written, again)
		require.Equal(t, hash, same, "seed %d", seed)
	}
}

// TestVirtualCrashes: a clerk's process can crash at any blocking point.
func TestVirtualCrashes(t *testing.T) {
	for seed := range uint64(100) {
		play(t, seed, time.Duration(seed+1)*time.Millisecond)
	}
}
