package storelayout

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"

	"google.golang.org/grpc"

	"github.com/viewline/viewline/internal/admin/operator"
	"github.com/viewline/viewline/internal/base/text/groupname"
	"github.com/viewline/viewline/internal/parts/route"
	pb "github.com/viewline/viewline/proto/viewline/v1"
)

// Fetch returns the current layout of a store. It waits until a shard serves, because a cluster that is starting may
// still have an earlier map. It needs no grant.
func Fetch(ctx context.Context, router *route.Router, dial ...grpc.DialOption) (*Layout, error) {
	var primary *pb.ReplicaStatus
	err := operator.Poll(ctx, func() error {
		return operator.RetryTimeouts(ctx, dial, func(dial []grpc.DialOption) (err error) {
			primary, err = firstPrimary(ctx, router.Map(), dial)
			return err
		})
	})
	if err != nil {
		return nil, err
	}
	current := router.SettledMap(ctx)
	plan := current.Plan()
	layout := &Layout{
		Backend: primary.GetBackend(), Shards: len(current.Shards()), Placement: "hash",
		Splits: FormatSplits(plan.Splits), Pins: len(plan.Pins), Durability: primary.GetDurability(),
		Log: map[string]string{"wal": "wal", "bbolt": "bbolt", "raft-boltdb": "bbolt"}[primary.GetLog()],
	}
	switch {
	case plan.Tags:
		layout.Placement = "hashtag"
	case len(plan.Splits) > 0:
		layout.Placement = "range"
	}
	return layout, nil
}

// firstPrimary returns the status of the replica that serves the first slot. It does not wait for the other members.
func firstPrimary(ctx context.Context, current *route.Map, dial []grpc.DialOption) (*pb.ReplicaStatus, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	group := uint32(current.Owner(0))
	var primary atomic.Pointer[pb.ReplicaStatus]
	var requests sync.WaitGroup
	for _, member := range current.Members(group) {
		requests.Go(func() {
			response, _ := operator.GroupsStatus(ctx, member.Address, []uint32{group}, dial...) // another may respond
			for _, status := range response.GetReplicas() {
				if status.GetGroup() == group && status.GetServing() {
					primary.Store(status)
					cancel()
				}
			}
		})
	}
	requests.Wait()
	if primary.Load() == nil {
		return nil, fmt.Errorf("%w: %s", operator.ErrNoPrimary, groupname.Label(group))
	}
	return primary.Load(), nil
}
