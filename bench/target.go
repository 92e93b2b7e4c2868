package bench

import (
	"context"
	"errors"
	"fmt"

	"google.golang.org/grpc"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/admin/operator"
	"github.com/viewline/viewline/internal/measure/benchload"
	"github.com/viewline/viewline/internal/parts/health/counters"
)

// TargetOf returns a Target for a running cluster. options configure the clerks, except that each run selects their
// Concurrency. The meter queries the replicas of groups, and adds dial to its connection options.
func TargetOf(options clerk.Options, groups []operator.Group, dial ...grpc.DialOption) Target {
	return Target{
		Dial: func(ctx context.Context, hooks clerk.Hooks) (*clerk.Clerk, error) {
			options := options
			options.Hooks = hooks
			wanted := benchload.AcceptOptions(ctx)
			options.ConsistentReads = options.ConsistentReads || wanted.ConsistentReads
			Concurrency(wanted.Concurrency).mode().Configure(&options, wanted.Backoff, wanted.BackoffLimit)
			return clerk.Dial(ctx, options)
		},
		Meter: func(ctx context.Context) (Cost, error) { return MeterOf(operator.Survey(ctx, groups, dial...)) },
	}
}

// ErrUnmeasured means that a replica did not report its resource usage.
var ErrUnmeasured = errors.New("bench: a replica did not report its resource usage")

// MeterOf sums the replicas' resource usage. All of them must have responded, because a partial sum would look like an
// improvement.
func MeterOf(replicas []operator.Replica) (Cost, error) {
	var cost Cost
	for _, r := range replicas {
		if r.Error != "" {
			group := fmt.Sprintf("group %d", r.Group)
			if r.Group == 0 {
				group = "the coordinator"
			}
			return Cost{}, fmt.Errorf("%w: replica %d of %s: %s", ErrUnmeasured, r.Replica, group, r.Error)
		}
		replication := counters.OfReplication(r.Counters)
		cost.Fsyncs += replication.Fsyncs
		cost.LeaseReads += replication.LeaseReads
		cost.RoundReads += replication.RoundReads
	}
	for _, r := range operator.OnePerProcess(replicas) {
		cost.Frames += counters.OfNode(r.NodeCounters).Frames
		cost.CPUSeconds += r.CPUSeconds
	}
	if cost.Fsyncs == 0 || cost.Frames == 0 || cost.CPUSeconds == 0 {
		return Cost{}, fmt.Errorf("%w: the resource counters are zero: %+v", ErrVoid, cost)
	}
	return cost, nil
}
