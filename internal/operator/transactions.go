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
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	pb "github.com/viewline/viewline/proto/viewline/v1"
)

// ShardError is a shard whose primary did not answer a question about its transactions.
type ShardError struct {
	Shard uint32 `json:"shard"`
	Why   string `json:"why"`
	// Denied: the node does not let this caller know.
	Denied bool `json:"-"`
}

// UndecidedTxn is a transaction that a shard has prepared, and that is not decided yet.
type UndecidedTxn struct {
	ID           string
	Attempt      uint32
	Age          time.Duration
	Shard        uint32 // the one that says it
	Participants []uint32
	Writes       uint32   // how many objects of the shard it writes
	OIDs         []string // the first of them
	// WaitsFor are the shards that were asked what became of it, and have not answered. None: its client decides it.
	WaitsFor []uint32

	timestamp uint64
}

// OmittedTxns is how many transactions of a shard an answer leaves out.
type OmittedTxns struct {
	Shard uint32 `json:"shard"`
	Count uint64 `json:"count"`
}

// HotObject is an object about which transactions conflicted lately.
type HotObject struct {
	OID   string
	Shard uint32
	// Refusals and Waits are those for each second.
	Refusals, Waits float64
}

// UndecidedTxns asks the primary of every shard for its undecided transactions, and returns the oldest first. Each shard names 100 of them.
func UndecidedTxns(ctx context.Context, groups []Group, dial ...grpc.DialOption) (txns []UndecidedTxn, more []OmittedTxns, unseen []ShardError) {
	answers, unseen := callPrimaries(ctx, groups, dial, func(ctx context.Context, admin pb.AdminServiceClient, shard uint32) (*pb.UndecidedTxnsResponse, error) {
		return admin.UndecidedTxns(ctx, &pb.UndecidedTxnsRequest{Group: shard})
	})
	more = []OmittedTxns{}
	for _, answer := range answers {
		for _, t := range answer.response.GetTxns() {
			txns = append(txns, UndecidedTxn{
				ID: t.GetId(), Attempt: t.GetAttempt(), Age: time.Duration(t.GetAgeMillis()) * time.Millisecond, Shard: answer.shard,
				Participants: t.GetParticipants(), Writes: t.GetWrites(), OIDs: texts(t.GetOids()), WaitsFor: append([]uint32{}, t.GetWaitsFor()...),
				timestamp: t.GetTimestamp(),
			})
		}
		if shown := uint64(len(answer.response.GetTxns())); answer.response.GetCount() > shown {
			more = append(more, OmittedTxns{answer.shard, answer.response.GetCount() - shown})
		}
	}
	slices.SortStableFunc(txns, func(a, b UndecidedTxn) int { return cmp.Compare(a.timestamp, b.timestamp) })
	return txns, more, unseen
}

// HotObjects asks the primary of every shard for the objects that conflicted most in the last minute, and returns the hottest first. Each shard
// names 20 of them.
func HotObjects(ctx context.Context, groups []Group, dial ...grpc.DialOption) (objects []HotObject, unseen []ShardError) {
	answers, unseen := callPrimaries(ctx, groups, dial, func(ctx context.Context, admin pb.AdminServiceClient, shard uint32) (*pb.HotObjectsResponse, error) {
		return admin.HotObjects(ctx, &pb.HotObjectsRequest{Group: shard})
	})
	for _, answer := range answers {
		seconds := max(float64(answer.response.GetMillis())/1000, 1)
		for _, o := range answer.response.GetObjects() {
			objects = append(objects, HotObject{string(o.GetOid()), answer.shard, float64(o.GetRefusals()) / seconds, float64(o.GetWaits()) / seconds})
		}
	}
	slices.SortStableFunc(objects, func(a, b HotObject) int { return cmp.Compare(b.Refusals+b.Waits, a.Refusals+a.Waits) })
	return objects, unseen
}

func texts(oids [][]byte) []string {
	converted := make([]string, len(oids))
	for i, oid := range oids {
		converted[i] = string(oid)
	}
	return converted
}

// shardResponse is what the primary of a shard has answered.
type shardResponse[T any] struct {
	shard    uint32
	response T
}

// callPrimaries asks the serving primary of every shard, in parallel, for at most 2 s. Both results are in the order of the groups.
func callPrimaries[T interface{ GetError() *pb.Error }](
	ctx context.Context, groups []Group, dial []grpc.DialOption, ask func(context.Context, pb.AdminServiceClient, uint32) (T, error),
) (answers []shardResponse[T], unseen []ShardError) {
	replicas := Survey(ctx, groups, dial...)
	assessed := Assess(replicas).Groups
	found, failures := make([]T, len(assessed)), make([]error, len(assessed))
	var asks sync.WaitGroup
	room := make(chan struct{}, concurrentRequestsMax)
	for i := range assessed {
		if assessed[i].Group == coordinatorGroup {
			continue
		}
		room <- struct{}{}
		asks.Go(func() {
			defer func() { <-room }()
			found[i], failures[i] = callPrimary(ctx, replicas, &assessed[i], dial, ask)
		})
	}
	asks.Wait()
	unseen = []ShardError{}
	for i, group := range assessed {
		switch {
		case group.Group == coordinatorGroup:
		case failures[i] != nil:
			unseen = append(unseen, ShardError{group.Group, failures[i].Error(), errors.Is(failures[i], ErrDenied)})
		default:
			answers = append(answers, shardResponse[T]{group.Group, found[i]})
		}
	}
	return answers, unseen
}

// callPrimary asks the primary of one shard.
func callPrimary[T interface{ GetError() *pb.Error }](
	ctx context.Context, replicas []Replica, group *GroupHealth, dial []grpc.DialOption, ask func(context.Context, pb.AdminServiceClient, uint32) (T, error),
) (answer T, err error) {
	at := slices.IndexFunc(replicas, func(r Replica) bool { return r.Group == group.Group && r.Replica == group.Primary })
	if at < 0 {
		return answer, errors.New("it has no serving primary")
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	address := replicas[at].Address
	answer, err = callAdmin(address, dial, func(admin pb.AdminServiceClient) (T, error) { return ask(ctx, admin, group.Group) })
	switch {
	case status.Code(err) == codes.Unimplemented:
		return answer, fmt.Errorf("the node at %s runs an older release, which does not support this request", address)
	case err != nil:
		return answer, err
	case answer.GetError() != nil:
		return answer, fmt.Errorf("the node at %s: %s", address, answer.GetError().GetMessage())
	}
	return answer, nil
}
