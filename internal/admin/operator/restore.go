package operator

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc"

	"github.com/viewline/viewline/internal/parts/health/counters"
	pb "github.com/viewline/viewline/proto/viewline/v1"
)

var (
	// ErrNotForRestore means that the cluster is not waiting for a restore.
	ErrNotForRestore = errors.New("the cluster is not waiting for a restore")
	// ErrRestoreNotEnded means that all data was restored, but EndRestore did not reach every node.
	ErrRestoreNotEnded = errors.New("all data is restored, but some nodes have not been told to start serving")
	// ErrRestoreBlocked means that a replica is unreachable or lagging.
	ErrRestoreBlocked = errors.New("a restore needs every replica")
)

// resetTimeout bounds one attempt to reset a group's history, which includes the coordinator's wait for its clock.
const resetTimeout = 10 * time.Second

// Restoring reports whether a restore may write to the cluster. It returns false without an error if only some nodes know that
// the restore has finished; call EndRestore for the others. Every node must have responded.
func Restoring(replicas []Replica) (bool, error) {
	ended := 0
	for i := range replicas {
		switch r := &replicas[i]; {
		case r.Error != "":
			return false, fmt.Errorf("%w: replica %d of group %d at %s: %s", ErrRestoreBlocked, r.Replica, r.Group, r.Address, r.Error)
		case r.Restored:
			ended++
		case !r.Restoring:
			return false, fmt.Errorf("%w: the node at %s is serving clients", ErrNotForRestore, r.Address)
		}
	}
	if ended == len(replicas) {
		return false, fmt.Errorf("%w: its restore has already finished", ErrNotForRestore)
	}
	return ended == 0, nil
}

// AwaitRestoring is Restoring for nodes that may still be starting. It repeats the survey until all replicas respond.
func AwaitRestoring(ctx context.Context, survey func() []Replica) (pending bool, err error) {
	err = Poll(ctx, func() (err error) {
		if pending, err = Restoring(survey()); errors.Is(err, ErrNotForRestore) {
			return Final{err}
		}
		return err
	})
	return pending, err
}

// ResetHistory makes a cluster that is being restored issue only timestamps above floor, and refuse every snapshot and watch position
// from before the call. It returns when all replicas have applied that.
func ResetHistory(ctx context.Context, groups []Group, floor uint64, dial ...grpc.DialOption) error {
	starts := map[uint32]uint64{} // by shard
	return Poll(ctx, func() error {
		replicas := Survey(ctx, groups, dial...)
		assessed := Assess(replicas).Groups // the coordinator is first; a new primary of it may need the floor again
		for _, group := range assessed {
			if starts[group.Group] != 0 {
				continue
			}
			start, err := resetGroup(ctx, replicas, &group, floor, dial)
			if err != nil {
				return err
			}
			starts[group.Group] = start
		}
		for i := range replicas {
			if r := &replicas[i]; !r.Witness && counters.OfShard(r.Counters).VersionHorizon < starts[r.Group] {
				return fmt.Errorf("%w: replica %d of shard %d at %s has not discarded its history", ErrRestoreBlocked, r.Replica, r.Group, r.Address)
			}
		}
		return nil
	})
}

func resetGroup(ctx context.Context, replicas []Replica, group *GroupHealth, floor uint64, dial []grpc.DialOption) (uint64, error) {
	at := slices.IndexFunc(replicas, func(r Replica) bool { return r.Group == group.Group && r.Replica == group.Primary })
	if at < 0 {
		return 0, fmt.Errorf("%w: group %d has no serving primary", ErrRestoreBlocked, group.Group)
	}
	ctx, cancel := context.WithTimeout(ctx, resetTimeout)
	defer cancel()
	address := replicas[at].Address
	response, err := callAdmin(address, dial, func(client pb.AdminServiceClient) (*pb.ResetHistoryResponse, error) {
		return client.ResetHistory(ctx, &pb.ResetHistoryRequest{Group: group.Group, Floor: floor})
	})
	switch rejection := response.GetError(); {
	case errors.Is(err, ErrDenied):
		return 0, Final{err}
	case rejection.GetCode() == pb.Code_CODE_INVALID_ARGUMENT:
		return 0, Final{fmt.Errorf("%w: the node at %s: %s", ErrNotForRestore, address, rejection.GetMessage())}
	case rejection != nil:
		return 0, fmt.Errorf("%w: the node at %s: %s", ErrRestoreBlocked, address, rejection.GetMessage())
	}
	return response.GetStart(), err
}

// EndRestore tells all nodes that the restore has finished, so that they serve clients. It is idempotent.
func EndRestore(ctx context.Context, cluster string, groups []Group, dial ...grpc.DialOption) error {
	id, err := hex.DecodeString(cluster)
	if err != nil {
		return fmt.Errorf("operator: %w", err)
	}
	var addresses []string
	for _, group := range groups {
		for _, member := range group.Members {
			addresses = append(addresses, member.Address)
		}
	}
	slices.Sort(addresses)
	addresses = slices.Compact(addresses)
	errs := make([]error, len(addresses))
	var wg sync.WaitGroup
	slots := make(chan struct{}, concurrentRequestsMax)
	for i, address := range addresses {
		slots <- struct{}{}
		wg.Go(func() {
			defer func() { <-slots }()
			errs[i] = Poll(ctx, func() error {
				_, err := callAdmin(address, dial, func(client pb.AdminServiceClient) (*pb.EndRestoreResponse, error) {
					return client.EndRestore(ctx, &pb.EndRestoreRequest{Cluster: id})
				})
				return err
			})
		})
	}
	wg.Wait()
	if err := errors.Join(errs...); err != nil {
		return fmt.Errorf("%w: %w", ErrRestoreNotEnded, err)
	}
	return nil
}

// RestoreNote reports that the cluster is waiting for a restore, or returns "".
func RestoreNote(replicas []Replica) string {
	if !slices.ContainsFunc(replicas, func(r Replica) bool { return r.Restoring }) {
		return ""
	}
	return "The cluster is waiting for a restore, and serves no clients until it has finished: viewline restore LOCATION."
}
