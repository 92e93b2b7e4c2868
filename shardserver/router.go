package shardserver

import (
	"context"
	"time"

	"github.com/viewline/viewline/internal/base/pace"
	"github.com/viewline/viewline/internal/parts/placement"
	"github.com/viewline/viewline/internal/parts/route"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
)

// Router connects a Server to the coordinator and to the other shards. OverRoute returns one. All methods must be
// safe for concurrent use.
type Router interface {
	// Timestamp returns a timestamp that the coordinator issued after the call.
	Timestamp(ctx context.Context) (txn.Timestamp, error)
	// Timestamps is Timestamp for consecutive timestamps. It returns the first.
	Timestamps(ctx context.Context, count int) (txn.Timestamp, error)
	// CommonTimestamp returns the timestamp that all participants of a transaction share, or 0 if the coordinator
	// declines to issue one.
	CommonTimestamp(ctx context.Context, id txn.TxnID, placeholder txn.Timestamp) (txn.Timestamp, error)
	// Lag returns how far timestamps have fallen behind real time. A clerk needs that with each timestamp that a shard
	// fetches for it.
	Lag() pace.Lag
	// Bound returns the last known upper bound on the issued timestamps. It never decreases.
	Bound() txn.Timestamp
	// RefreshBound raises Bound to at least every timestamp issued before the call, and returns it.
	RefreshBound(ctx context.Context) (txn.Timestamp, error)
	// SlotsOf returns the version of the shard map, the slots that it assigns to a shard in ascending order, and the
	// plan that maps keys to slots.
	SlotsOf(shard txn.ShardID) (mapVersion uint64, slots []uint16, plan placement.Plan)
	// ReportPrimary tells the coordinator the primary of a group, and the members of the group in the primary's
	// epoch (nil if they never change). It returns when the map contains them.
	ReportPrimary(ctx context.Context, primary route.Primary, members []route.Member) error
	// Send sends a request to the current primary of another shard, without blocking. The request may be delivered more
	// than once. done is called once, at the latest shortly after the deadline, and must not block.
	Send(shard txn.ShardID, request *pb.Request, deadline time.Time, done func(*pb.Response, error))
}

// Coordinator is a replica of the coordinator in the Server's process.
type Coordinator interface {
	// Provisional returns a timestamp that no majority has confirmed, and the high-water mark of its term. Both are 0
	// on a backup.
	Provisional() (ts, mark txn.Timestamp)
}

// OverRoute returns a Router that uses the process's route.Router.
func OverRoute(router *route.Router) Router { return overRoute{router} }

type overRoute struct{ *route.Router }

func (r overRoute) SlotsOf(shard txn.ShardID) (mapVersion uint64, slots []uint16, plan placement.Plan) {
	current := r.Map()
	return current.Version, current.Slots(shard), *current.Plan()
}

func (r overRoute) Send(shard txn.ShardID, request *pb.Request, deadline time.Time, done func(*pb.Response, error)) {
	r.Router.Send(route.Call{Group: uint32(shard), Request: request, Deadline: deadline, Resend: true}, done)
}
