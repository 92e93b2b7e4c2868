// The workload of package model under faults and skewed clocks. TestMixedWorkload in
// internal/node/server runs it with the libraries, spills, moves and backups.

package servers_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/internal/verify/model"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/shardserver"
)

// countingStream counts the kinds of commit, and the timestamps that shards piggyback.
type countingStream struct {
	grpc.ClientStream
	h *history
}

func (s countingStream) SendMsg(message any) error {
	frame, _ := message.(*pb.SessionRequest)
	for _, request := range frame.GetRequests() {
		if request.GetCommitNow() != nil {
			s.h.count("CommitNow")
		} else if request.GetPrepareNow() != nil {
			s.h.count("PrepareNow")
		}
	}
	return s.ClientStream.SendMsg(message)
}

func (s countingStream) RecvMsg(message any) error {
	err := s.ClientStream.RecvMsg(message)
	frame, _ := message.(*pb.SessionResponse)
	for _, response := range frame.GetResponses() {
		if response.GetRead().GetTimestamp() != 0 {
			s.h.count("piggybacked")
		}
	}
	return err
}

// startForModel starts the cluster with a random placement and clock skew.
func (w *world) startForModel() {
	for range 3 {
		w.skews = append(w.skews, w.between(-3*time.Second, 3*time.Second))
	}
	page := []int{0, 16}[w.below(2)]
	if w.below(2) == 0 {
		w.layout.Technique = pb.Technique_TECHNIQUE_NAMES
		w.layout.Placement = &pb.Placement{Splits: [][]byte{[]byte("hn")}, Pins: []*pb.Pin{{Oid: []byte("bt"), Slot: 1}}}
		for slot := range w.layout.Slots {
			w.layout.Slots[slot] = uint32(min(slot, 1) + 1)
		}
	}
	memory := []int64{0, 32 << 10}[w.below(2)] // it shortens the history
	w.tune = func(o *shardserver.Options) {
		o.ThresholdLag, o.VersionHorizonLag, o.PageBytesMax = 5*time.Second, 9*time.Second, page
		o.MemoryMax = memory
	}
	w.start()
}

// modelClerk returns a clerk of the workload. Those from number 2 on are distant.
func (w *world) modelClerk(t *testing.T, h *history, n int, configure func(*clerk.Options)) *clerk.Clerk {
	return w.clerk(t, fmt.Sprint("clerk ", n), configure, func(o *clerk.Options) {
		if n >= 2 {
			w.withLink(w.between(3*time.Millisecond, 20*time.Millisecond))(o)
		}
		o.DialOptions = append(o.DialOptions, grpc.WithStreamInterceptor(
			func(ctx context.Context, desc *grpc.StreamDesc, cc *grpc.ClientConn, method string, streamer grpc.Streamer, opts ...grpc.CallOption) (grpc.ClientStream, error) {
				stream, err := streamer(ctx, desc, cc, method, opts...)
				return countingStream{stream, h}, err
			}))
	})
}

func runModel(t *testing.T, w *world, seed uint64) {
	w.startForModel()
	h := newHistory()
	var clerks []*clerk.Clerk
	dial := func(n int, configure func(*clerk.Options)) *clerk.Clerk {
		clerks = append(clerks, w.modelClerk(t, h, n, configure))
		return clerks[n]
	}
	workload := model.New(model.Options{Seed: seed, Dial: dial, Pause: 30 * time.Millisecond})
	defer workload.Stop()
	require.NoError(t, workload.Start(t.Context()))
	injectFaults(t.Context(), t, w, h, faultsLast)
	workload.Stop()
	for range testutil.Size(12, 30) {
		time.Sleep(time.Second)
		w.compareReplicas(t, h)
		workload.Transact(t.Context())
	}
	require.NoError(t, workload.Resolve(limit(t, time.Minute)))
	for _, c := range clerks {
		require.NoError(t, c.Close())
	}
	w.requireResolved(t)
	w.close()
	require.NoError(t, workload.Check())
	t.Logf("seed %d: %v, %v", seed, h.counts, workload.Counts())
}

func (w *world) compareReplicas(t *testing.T, h *history) {
	hashes := map[[2]uint64][]byte{}
	for _, n := range w.nodes {
		if status := (&pb.ReplicaStatus{}); n.shard != nil {
			n.shard.Describe(status, true)
			at := [2]uint64{uint64(n.group), status.GetApplied()}
			if other := hashes[at]; other != nil {
				h.count("hashes")
				assert.Equal(t, other, status.GetStateHash(), "shard and op-number %v", at)
			}
			hashes[at] = status.GetStateHash()
		}
	}
}

func TestModelOfAllFeatures(t *testing.T) {
	forEachSeed(t, runModel)
}
