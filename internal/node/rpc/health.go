package rpc

import (
	"context"
	"fmt"
	"sync"
	"time"

	"google.golang.org/grpc"
	grpchealth "google.golang.org/grpc/health"
	pb "google.golang.org/grpc/health/grpc_health_v1"
)

// healthInterval is how often the state for watchers is updated; Check always returns the current state.
const healthInterval = time.Second

// health is gRPC's health service for the node's replicas. The overall service, "", is serving while the node
// accepts requests and none of its replicas has stopped permanently. The service "viewline.group.<n>" is serving while
// this node's replica is the primary of group n.
type health struct {
	*grpchealth.Server
	node *Node

	mu     sync.Mutex
	groups map[uint32]*Replica // those of the last refresh
}

// HealthService returns the name of a group's health service.
func HealthService(group uint32) string { return fmt.Sprintf("viewline.group.%d", group) }

func newHealth(n *Node) *health { return &health{Server: grpchealth.NewServer(), node: n} }

func (h *health) register(registrar grpc.ServiceRegistrar) { pb.RegisterHealthServer(registrar, h) }

// Check returns the current state.
func (h *health) Check(ctx context.Context, request *pb.HealthCheckRequest) (*pb.HealthCheckResponse, error) {
	h.refresh()
	return h.Server.Check(ctx, request)
}

// List returns the current states.
func (h *health) List(ctx context.Context, request *pb.HealthListRequest) (*pb.HealthListResponse, error) {
	h.refresh()
	return h.Server.List(ctx, request)
}

// run updates the watchers, and logs the expiry of the node's certificate, until the node stops.
func (h *health) run() {
	ticker := time.NewTicker(healthInterval)
	defer ticker.Stop()
	for {
		select {
		case <-ticker.C:
			h.refresh()
			if certificates := h.node.options.Certificates; certificates != nil {
				certificates.LogExpiry()
			}
		case <-h.node.stopping.Done():
			return
		}
	}
}

// refresh updates the state of every replica.
func (h *health) refresh() {
	accepting := !h.node.draining.Load()
	overall := accepting
	h.mu.Lock()
	defer h.mu.Unlock()
	before := h.groups
	h.groups = *h.node.replicas.Load()
	for group := range before {
		if h.groups[group] == nil {
			h.SetServingStatus(HealthService(group), servingStatus(false))
		}
	}
	for group, replica := range h.groups {
		status := replica.Replicator.Status()
		h.SetServingStatus(HealthService(group), servingStatus(accepting && status.Leading && status.Failure == nil &&
			!replica.CurrentCondition().Refuses))
		overall = overall && status.Failure == nil
	}
	h.SetServingStatus("", servingStatus(overall))
}

func servingStatus(is bool) pb.HealthCheckResponse_ServingStatus {
	if is {
		return pb.HealthCheckResponse_SERVING
	}
	return pb.HealthCheckResponse_NOT_SERVING
}
