package node

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/replication"
)

// handoverTimeout limits how long Drain waits for other nodes to take over the primary's roles of this one.
// Without the handover, clients would have to wait until the groups notice that their primaries are gone.
const handoverTimeout = time.Second

// transferTimeout limits a TransferPrimary whose caller sets no timeout.
const transferTimeout = 10 * time.Second

// handOver makes all replicas of this node that are primaries hand over that role, in parallel.
func (n *Node) handOver(ctx context.Context) {
	var handing sync.WaitGroup
	defer handing.Wait()
	for group, hosted := range *n.replicas.Load() {
		primary, can := hosted.Replicator.(replication.PrimaryTransferer)
		if !can || !hosted.Replicator.Status().Leading {
			continue
		}
		handing.Go(func() {
			began := time.Now()
			hosted.prepareHandover(ctx)
			ctx, cancel := context.WithTimeout(ctx, handoverTimeout)
			defer cancel()
			switch err := primary.TransferPrimary(ctx, 0); {
			case err == nil:
				n.options.Logger.Info("handed the primary's role over", "group", group, "after", time.Since(began))
			case !errors.Is(err, replication.ErrNoMember): // a group with one member has no other replica
				n.options.Logger.Warn("the primary's role was not handed over", "group", group, "error", err)
			}
		})
	}
}

// TransferPrimary makes a replica hand over the primary's role. The result is in the response; the error is always
// nil.
func (a *adminServer) TransferPrimary(ctx context.Context, request *pb.TransferPrimaryRequest) (*pb.TransferPrimaryResponse, error) {
	hosted := a.node.replica(request.GetGroup())
	if hosted == nil {
		return &pb.TransferPrimaryResponse{Error: refusalOf(fmt.Errorf("%w: group %d", errUnknownGroup, request.GetGroup()))}, nil
	}
	ctx, cancel := context.WithTimeout(ctx, transferTimeout)
	defer cancel()
	err := errNoTransfers
	if primary, can := hosted.Replicator.(replication.PrimaryTransferer); can {
		hosted.prepareHandover(ctx)
		err = primary.TransferPrimary(ctx, replication.ReplicaID(request.GetTo()))
	}
	return hosted.transferred(err), nil
}

// HandoverPreparer is a service that has work to do before its replica hands over the primary's role.
type HandoverPreparer interface {
	// PrepareHandover returns when that is done, or ctx has ended.
	PrepareHandover(ctx context.Context)
}

// prepareHandover lets the replica's service get ready for another primary, if it needs that and the group has another member.
func (r *Replica) prepareHandover(ctx context.Context) {
	if r.Handover != nil && len(r.Replicator.Status().Members) > 1 {
		r.Handover.PrepareHandover(ctx)
	}
}

// errNoTransfers: the backend does not support it.
var errNoTransfers = errors.New("node: this backend does not transfer the primary's role")

// transferred returns the response for the result of a transfer.
func (r *Replica) transferred(err error) *pb.TransferPrimaryResponse {
	status := r.Replicator.Status()
	response := &pb.TransferPrimaryResponse{Primary: uint32(status.Primary), View: uint64(status.View)}
	if err != nil {
		response.Error = r.redirect(refusalOf(err))
	}
	return response
}
