package operator

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc"

	"github.com/viewline/viewline/internal/parts/contention/waitqueue"
	pb "github.com/viewline/viewline/proto/viewline/v1"
)

// ShardError is a failed request to a shard's primary.
type ShardError struct {
	Shard uint32 `json:"shard"`
	Why   string `json:"why"`
	// Denied is set if the caller was not authorized.
	Denied bool `json:"-"`
}

// UndecidedTxn is a transaction that a shard has prepared, and that is not decided yet.
type UndecidedTxn struct {
	ID           string
	Attempt      uint32
	Age          time.Duration
	Shard        uint32 // the reporting shard
	Participants []uint32
	Writes       uint32   // the number of keys that it writes on this shard
	OIDs         []string // the first of them
	// WaitsFor are the shards whose responses the termination protocol is waiting for. It is empty while the client still
	// drives the commit.
	WaitsFor []uint32

	timestamp uint64
}

// OmittedTxns is the number of transactions that a shard left out of its response.
type OmittedTxns struct {
	Shard uint32 `json:"shard"`
	Count uint64 `json:"count"`
}

// HotObject is a key with recent conflicts.
type HotObject struct {
	OID   string
	Shard uint32
	// Refusals and Waits are rates per second.
	Refusals, Waits float64
	// MeanWait and MaxWait describe the waits in the key's queue that have ended. Waiting is their total time per
	// second, which is the mean length of the queue.
	MeanWait, MaxWait time.Duration
	Waiting           float64
}

// hotObjectOf converts the counts of a period to rates.
func hotObjectOf(o *pb.HotObject, shard uint32, seconds float64) HotObject {
	waited := time.Duration(o.GetQueueWaitMicros()) * time.Microsecond
	return HotObject{
		OID: string(o.GetOid()), Shard: shard,
		Refusals: float64(o.GetRefusals()) / seconds, Waits: float64(o.GetWaits()) / seconds,
		MeanWait: waited / time.Duration(max(o.GetQueueWaits(), 1)),
		MaxWait:  time.Duration(o.GetQueueWaitMaxMicros()) * time.Microsecond,
		Waiting:  waited.Seconds() / seconds,
	}
}

// conflicts returns the rate by which hot keys are ranked.
func (o HotObject) conflicts() float64 {
	return o.Refusals + o.Waits + o.Waiting/waitqueue.TimePerConflict.Seconds()
}

// UndecidedTxns fetches the undecided transactions from every shard's primary, oldest first. Each shard returns at most 100.
func UndecidedTxns(ctx context.Context, groups []Group, dial ...grpc.DialOption) (txns []UndecidedTxn, more []OmittedTxns, unseen []ShardError) {
	return UndecidedTxnsOf(ctx, Survey(ctx, groups, dial...), dial...)
}

// UndecidedTxnsOf is UndecidedTxns for the shards of a survey.
func UndecidedTxnsOf(ctx context.Context, replicas []Replica, dial ...grpc.DialOption) (txns []UndecidedTxn, more []OmittedTxns, unseen []ShardError) {
	responses, unseen := callPrimaries(ctx, replicas, dial, func(ctx context.Context, admin pb.AdminServiceClient, shard uint32) (*pb.UndecidedTxnsResponse, error) {
		return admin.UndecidedTxns(ctx, &pb.UndecidedTxnsRequest{Group: shard})
	})
	more = []OmittedTxns{}
	for _, response := range responses {
		for _, t := range response.response.GetTxns() {
			txns = append(txns, UndecidedTxn{
				ID: t.GetId(), Attempt: t.GetAttempt(), Age: time.Duration(t.GetAgeMillis()) * time.Millisecond, Shard: response.shard,
				Participants: t.GetParticipants(), Writes: t.GetWrites(), OIDs: texts(t.GetOids()), WaitsFor: append([]uint32{}, t.GetWaitsFor()...),
				timestamp: t.GetTimestamp(),
			})
		}
		if shown := uint64(len(response.response.GetTxns())); response.response.GetCount() > shown {
			more = append(more, OmittedTxns{response.shard, response.response.GetCount() - shown})
		}
	}
	slices.SortStableFunc(txns, func(a, b UndecidedTxn) int { return cmp.Compare(a.timestamp, b.timestamp) })
	return txns, more, unseen
}

// HotObjects fetches the keys with the most conflicts in the last minute from every shard's primary, hottest first. Each shard
// returns at most 20.
func HotObjects(ctx context.Context, groups []Group, dial ...grpc.DialOption) (objects []HotObject, unseen []ShardError) {
	return HotObjectsOf(ctx, Survey(ctx, groups, dial...), dial...)
}

// HotObjectsOf is HotObjects for the shards of a survey.
func HotObjectsOf(ctx context.Context, replicas []Replica, dial ...grpc.DialOption) (objects []HotObject, unseen []ShardError) {
	responses, unseen := callPrimaries(ctx, replicas, dial, func(ctx context.Context, admin pb.AdminServiceClient, shard uint32) (*pb.HotObjectsResponse, error) {
		return admin.HotObjects(ctx, &pb.HotObjectsRequest{Group: shard})
	})
	for _, response := range responses {
		seconds := max(float64(response.response.GetMillis())/1000, 1)
		for _, o := range response.response.GetObjects() {
			objects = append(objects, hotObjectOf(o, response.shard, seconds))
		}
	}
	slices.SortStableFunc(objects, func(a, b HotObject) int { return cmp.Compare(b.conflicts(), a.conflicts()) })
	return objects, unseen
}

func texts(oids [][]byte) []string {
	converted := make([]string, len(oids))
	for i, oid := range oids {
		converted[i] = string(oid)
	}
	return converted
}

// shardResponse is the response of a shard's primary.
type shardResponse[T any] struct {
	shard    uint32
	response T
}

// callPrimaries calls the serving primary of every shard in parallel, with a timeout of 2 s. Both results are in the order of
// replicas.
func callPrimaries[T interface{ GetError() *pb.Error }](
	ctx context.Context, replicas []Replica, dial []grpc.DialOption, ask func(context.Context, pb.AdminServiceClient, uint32) (T, error),
) (responses []shardResponse[T], unseen []ShardError) {
	assessed := Assess(replicas).Groups
	found, failures := make([]T, len(assessed)), make([]error, len(assessed))
	var wg sync.WaitGroup
	slots := make(chan struct{}, concurrentRequestsMax)
	for i := range assessed {
		if assessed[i].Group == coordinatorGroup {
			continue
		}
		slots <- struct{}{}
		wg.Go(func() {
			defer func() { <-slots }()
			found[i], failures[i] = callPrimary(ctx, replicas, &assessed[i], dial, ask)
		})
	}
	wg.Wait()
	unseen = []ShardError{}
	for i, group := range assessed {
		switch {
		case group.Group == coordinatorGroup:
		case failures[i] != nil:
			unseen = append(unseen, ShardError{group.Group, failures[i].Error(), errors.Is(failures[i], ErrDenied)})
		default:
			responses = append(responses, shardResponse[T]{group.Group, found[i]})
		}
	}
	return responses, unseen
}

// callPrimary calls the primary of one shard.
func callPrimary[T interface{ GetError() *pb.Error }](
	ctx context.Context, replicas []Replica, group *GroupHealth, dial []grpc.DialOption, ask func(context.Context, pb.AdminServiceClient, uint32) (T, error),
) (response T, err error) {
	at := slices.IndexFunc(replicas, func(r Replica) bool { return r.Group == group.Group && r.Replica == group.Primary })
	if at < 0 {
		return response, errors.New("it has no serving primary")
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	address := replicas[at].Address
	response, err = callAdmin(address, dial, func(admin pb.AdminServiceClient) (T, error) { return ask(ctx, admin, group.Group) })
	switch {
	case err != nil:
		return response, err
	case response.GetError() != nil:
		return response, fmt.Errorf("the node at %s: %s", address, response.GetError().GetMessage())
	}
	return response, nil
}
