package server

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/viewline/viewline/internal/node/config"
	"github.com/viewline/viewline/internal/node/provision"
	"github.com/viewline/viewline/internal/node/rpc"
	"github.com/viewline/viewline/internal/parts/access"
	"github.com/viewline/viewline/internal/parts/wire"
	pb "github.com/viewline/viewline/proto/viewline/v1"
)

const (
	// probeTimeout limits connecting for a probe, and then the exchange.
	probeTimeout = time.Second
	// slowLookupTimeout limits connecting once a name lookup has exceeded probeTimeout.
	slowLookupTimeout = 10 * time.Second
)

// probeDialer connects for the probes of one retry loop. A machine that is down delays a round only briefly, but slow
// name lookups get more time from the second attempt on.
type probeDialer struct {
	network     Network // nil for TCP
	from        string
	slowLookups atomic.Bool
}

func (s *Store) newProbeDialer() *probeDialer {
	return &probeDialer{network: s.options.Node.Network, from: s.Address}
}

func (d *probeDialer) dial(ctx context.Context, address string) (conn net.Conn, err error) {
	timeout := probeTimeout
	if d.slowLookups.Load() {
		timeout = slowLookupTimeout
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	if d.network != nil {
		conn, err = d.network.Dial(ctx, d.from, address)
	} else {
		conn, err = new(net.Dialer).DialContext(ctx, "tcp", address)
	}
	if lookup, failed := errors.AsType[*net.DNSError](err); failed && lookup.IsTimeout {
		d.slowLookups.Store(true)
	}
	return conn, err
}

// silenceCause describes the error of a probe that got no response. It omits what varies between attempts, such as
// local ports, because a waiting node prints each new reason.
func silenceCause(err error) string {
	if lookup, failed := errors.AsType[*net.DNSError](err); failed {
		layers := strings.Split(lookup.Err, ": ")
		return fmt.Sprintf(" (lookup %s: %s)", lookup.Name, layers[len(layers)-1])
	}
	if dial, failed := errors.AsType[*net.OpError](err); failed && dial.Op == "dial" {
		return fmt.Sprintf(" (%v)", dial.Err)
	}
	return ""
}

// probeResult is the response of one address, or its error.
type probeResult struct {
	address  string
	response *pb.ProbeResponse
	err      error
}

// probeOthers probes the --join addresses other than the node's own, in parallel.
func (s *Store) probeOthers(ctx context.Context, d *probeDialer, request *pb.ProbeRequest) []probeResult {
	return s.probeAll(ctx, d, s.options.Join, request)
}

// probeAll is probeOthers for any addresses.
func (s *Store) probeAll(
	ctx context.Context, d *probeDialer, addresses []string, request *pb.ProbeRequest,
) []probeResult {
	others := slices.DeleteFunc(slices.Clone(addresses), func(address string) bool { return address == s.Address })
	results := make([]probeResult, len(others))
	var wg sync.WaitGroup
	for i, address := range others {
		wg.Go(func() {
			response, err := s.probe(ctx, d, address, request)
			results[i] = probeResult{address, response, err}
		})
	}
	wg.Wait()
	return results
}

// storeService is the NodeService of a running Store.
type storeService struct {
	pb.UnimplementedNodeServiceServer
	store *Store
}

// nodeService implements owner.
func (s *Store) nodeService(*RunningNode) pb.NodeServiceServer { return storeService{store: s} }

// Probe describes the node. The first joiner makes a single-node store start its agent.
func (s storeService) Probe(_ context.Context, request *pb.ProbeRequest) (*pb.ProbeResponse, error) {
	n := s.store.node
	response, err := n.identify()
	if err != nil {
		return nil, err
	}
	if record := s.store.currentRecord(); record != nil {
		response.Node, response.Locations, response.Forming = uint64(record.ID()), n.ownLocations(), !record.Formed
		response.Addresses = n.pastAddresses(record)
	}
	if request.GetJoiner() != "" {
		if response.Refusal, err = s.store.admit(request.GetJoiner()); err != nil {
			return nil, status.Error(codes.Unavailable, n.storePin().Display(err.Error()))
		}
	}
	return response, nil
}

// currentRecord returns the record of a managed node, and otherwise nil.
func (s *Store) currentRecord() *provision.Record {
	if a := s.agent.Load(); a != nil {
		return a.currentRecord()
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.record
}

// admit returns why a node cannot join through this one, or "". An error is transient.
func (s *Store) admit(joiner string) (refusal string, err error) {
	switch {
	case isLoopback(joiner) && !isLoopback(s.Address):
		return fmt.Sprintf("other machines cannot reach %s: pass --listen with an address of this machine", joiner), nil
	case !isLoopback(joiner) && isLoopback(s.Address):
		return "it has a loopback address: restart it with --listen and --join, both with an address that other machines can reach", nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.record != nil:
		return "", nil
	case s.options.Embedded:
		return "it is a store inside another program: stop that, and run its directory with viewline start", nil
	case !s.loopback:
		return "it runs without --join, and would create a new cluster if its directory were lost: restart it with --join " + s.Address, nil
	case s.node.rpc.Restoring():
		return "it is being restored", nil
	case !s.opened:
		return "", fmt.Errorf("%s is starting", s.Address)
	}
	record := provision.NewRecord(s.Cluster, wire.Each(s.node.local(), func(r *localReplica) *config.NodeConfig { return r.config }))
	record.Formed = true
	if err := record.Write(s.options.Directory); err != nil {
		return "", err
	}
	s.record = record
	s.startAgent(record)
	return "", nil
}

func isLoopback(address string) bool {
	host, _, _ := net.SplitHostPort(address) // a malformed address is not loopback
	return host == "localhost" || net.ParseIP(host).IsLoopback()
}

// StopNode starts a graceful shutdown.
func (s storeService) StopNode(_ context.Context, request *pb.StopNodeRequest) (*pb.StopNodeResponse, error) {
	if a := s.store.agent.Load(); a == nil || uint64(a.id) != request.GetNode() {
		return nil, otherNodeError()
	}
	s.store.node.options.Logger.Warn("stopping, as viewline nodes stop has requested")
	s.store.node.end(nil)
	return &pb.StopNodeResponse{Process: s.store.node.processID}, nil
}

// founderService answers probes while a node waits for the other founders.
type founderService struct {
	pb.UnimplementedNodeServiceServer
	founders []string
}

// Probe says that the node is empty.
func (f founderService) Probe(ctx context.Context, _ *pb.ProbeRequest) (*pb.ProbeResponse, error) {
	if who := access.Of(ctx); who.Kind != access.Unchecked && who.Kind != access.Node {
		return nil, status.Error(codes.Unauthenticated, cmp.Or(who.Refusal, "only nodes may probe a founder"))
	}
	return &pb.ProbeResponse{Founders: f.founders}, nil
}

// serveAsFounder answers probes on a listener until stop is called, which closes the listener.
func serveAsFounder(listener net.Listener, founders []string, options []grpc.ServerOption) (stop func()) {
	server := grpc.NewServer(append(options, grpc.UnknownServiceHandler(func(any, grpc.ServerStream) error {
		return status.Error(codes.Unavailable, "this node is waiting for the other nodes of its cluster")
	}))...)
	pb.RegisterNodeServiceServer(server, founderService{founders: founders})
	var serving sync.WaitGroup
	serving.Go(func() { _ = server.Serve(rpc.LimitListener(listener, founderConnectionsMax)) }) // after a failure the other founders report this node as unreachable
	return func() {
		server.Stop()
		serving.Wait()
	}
}
