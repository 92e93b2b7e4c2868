package rpc

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/viewline/viewline/internal/parts/trace"
	pb "github.com/viewline/viewline/proto/viewline/v1"
)

const (
	auditTrace = "trace"
	// traceRecheckInterval is how often a subscriber is authorized again while nothing is sent.
	traceRecheckInterval = time.Second
	// traceBatchMax limits the events of a response, so that it stays below gRPC's default limit of 4 MiB.
	traceBatchMax = 100
	// traceFilterMax limits the groups and the kinds of a filter, which are searched for every event.
	traceFilterMax = 64
)

// Trace streams the node's events until the caller cancels or loses the grant, or the node stops.
func (a *adminServer) Trace(request *pb.TraceRequest, stream grpc.ServerStreamingServer[pb.TraceResponse]) error {
	n, ctx := a.node, stream.Context()
	if rejection := n.CheckAudit(); rejection != nil {
		return status.Error(codes.Unavailable, rejection.GetMessage())
	}
	subscription, err := n.subscribe(request)
	if err != nil {
		return err
	}
	defer subscription.Close()
	who := n.options.Guard.callerOf(ctx)
	n.audit(ctx, who, auditTrace, nil, "groups", request.GetGroups(), "kinds", request.GetKinds(), "one_txn", request.GetTxn() != "")
	authorize := func() error {
		if err := who.authorizeCall(pb.AdminService_Trace_FullMethodName, nil); err != nil {
			return deniedStatus(err)
		}
		return nil
	}
	// Send blocks while the subscriber does not read, until this handler returns. So it has its own goroutine.
	sent := make(chan error, 1)
	n.running.Go(n.options.Env, func() { sent <- sendEvents(ctx, subscription, authorize, stream) })
	recheck := time.NewTicker(traceRecheckInterval)
	defer recheck.Stop()
	for err == nil {
		select {
		case err = <-sent:
		case <-recheck.C:
			err = authorize()
		case <-ctx.Done():
			err = ctx.Err()
		}
	}
	if denied := denialFromStatus(err); denied != nil {
		n.audit(ctx, who, auditTrace, denied)
	} else if n.stopping.Err() != nil {
		return shutdownError()
	}
	return err
}

// subscribe starts a subscription. Errors are gRPC statuses.
func (n *Node) subscribe(request *pb.TraceRequest) (*trace.Subscription, error) {
	switch id := request.GetCluster(); {
	case n.options.Tap == nil:
		return nil, status.Error(codes.Unimplemented, "this node cannot be traced")
	case len(id) > 0 && !bytes.Equal(id, n.options.Cluster[:]):
		return nil, status.Errorf(codes.FailedPrecondition, "the node belongs to another cluster: %x", n.options.Cluster)
	case max(len(request.GetGroups()), len(request.GetKinds())) > traceFilterMax:
		return nil, status.Errorf(codes.InvalidArgument, "a filter has at most %d groups and kinds", traceFilterMax)
	}
	filter := trace.Filter{Groups: request.GetGroups(), Txn: request.GetTxn(), Heartbeats: request.GetHeartbeats()}
	for _, kind := range request.GetKinds() {
		filter.Kinds = append(filter.Kinds, trace.Kind(kind))
	}
	subscription, err := n.options.Tap.Subscribe(filter)
	if errors.Is(err, trace.ErrSubscribers) {
		return nil, status.Error(codes.ResourceExhausted, err.Error())
	} else if err != nil {
		return nil, status.Error(codes.InvalidArgument, err.Error())
	}
	return subscription, nil
}

// sendEvents sends batches until an error occurs. The first one is sent whole, also if it is empty.
func sendEvents(ctx context.Context, from *trace.Subscription, authorize func() error, to grpc.ServerStreamingServer[pb.TraceResponse]) error {
	send := func(events []trace.Event) error {
		lines, err := trace.Encode(events)
		if err != nil {
			return err
		}
		if err := authorize(); err != nil {
			return err
		}
		return to.Send(&pb.TraceResponse{Events: lines})
	}
	events, err := from.Next(ctx)
	if err == nil {
		err = send(events)
	}
	for err == nil {
		events, err = from.Next(ctx)
		for part := range slices.Chunk(events, traceBatchMax) {
			if err == nil {
				err = send(part)
			}
		}
	}
	return err
}
