//go:build e2e && linux

package main

import (
	"crypto/rand"
	"fmt"
	"os"
	"strings"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/measure/benchload"
	pb "github.com/viewline/viewline/proto/viewline/v1"
)

// loadedFleet is a cluster with many keys.
type loadedFleet struct {
	*fleet
	clerk            *clerk.Clerk
	keys, valueBytes int
}

func benchKey(n int) string { return fmt.Sprintf("key/%08d", n) }

func (l *loadedFleet) value() []byte {
	value := make([]byte, l.valueBytes)
	rand.Read(value)
	return value
}

// fill loads the keys in order, in concurrent transactions of batch keys.
func (l *loadedFleet) fill(concurrency, batch int) {
	loaders, ctx := errgroup.WithContext(l.Context())
	loaders.SetLimit(concurrency)
	for first := 0; first < l.keys && ctx.Err() == nil; first += batch {
		loaders.Go(func() error {
			var keys []string
			for n := first; n < min(first+batch, l.keys); n++ {
				keys = append(keys, benchKey(n))
			}
			return benchload.Update(ctx, l.clerk, nil, keys, l.value)
		})
	}
	require.NoError(l, loaders.Wait())
}

func (l *loadedFleet) kill(node int) { require.NoError(l, l.node(node).Kill()) }

// shard returns the status of a node's replica of the first shard.
func (l *loadedFleet) shard(node int) *pb.ReplicaStatus {
	connection, err := grpc.NewClient(l.node(node).Address, grpc.WithTransportCredentials(insecure.NewCredentials()))
	require.NoError(l, err)
	defer connection.Close()
	status, err := pb.NewAdminServiceClient(connection).NodeStatus(l.Context(), &pb.NodeStatusRequest{})
	require.NoError(l, err)
	for _, replica := range status.GetReplicas() {
		if replica.GetGroup() == 1 {
			return replica
		}
	}
	return nil
}

// procField returns a number from a file in a node's directory in /proc.
func (l *loadedFleet) procField(node int, file, name string) (number float64) {
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/%s", l.node(node).Process.Pid(), file))
	require.NoError(l, err)
	_, rest, _ := strings.Cut(string(text), "\n"+name+":")
	_, err = fmt.Sscan(rest, &number)
	require.NoError(l, err)
	return number
}

func (l *loadedFleet) peakMiB(node int) float64 { return l.procField(node, "status", "VmHWM") / 1024 }
