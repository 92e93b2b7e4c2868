package rpc

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/reflection"

	"github.com/viewline/viewline/internal/base/ctxerr"
	"github.com/viewline/viewline/internal/base/sys/transit"
	"github.com/viewline/viewline/internal/parts/access/certs"
	"github.com/viewline/viewline/internal/parts/wire"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/replication/transport"
)

const (
	// handshakeTimeout is how long a new connection may take for the HTTP/2 handshake.
	handshakeTimeout = 10 * time.Second
	// A client that vanishes without closing its connection is detected after keepaliveTime + keepaliveTimeout, and another
	// node after keepaliveTime + peerKeepaliveTimeout.
	keepaliveTime        = 10 * time.Second
	keepaliveTimeout     = 5 * time.Second
	peerKeepaliveTimeout = 3 * time.Second
	streamsMax           = 4096 // for one connection
	// shutdownGrace is how long Drain lets clients read their responses after all requests have completed.
	shutdownGrace = 2 * time.Second
)

// Node is one listener and the replicas behind it. Create it with Open, add replicas, and call Serve; end it with
// Drain or Close. The node does not close replicators and handlers; their owner must do that afterwards.
type Node struct {
	*StreamServer
	listener  *limitListener
	server    *grpc.Server
	transport *transport.Transport
	health    *health
	stopOnce  sync.Once
	// mapWatches counts those of clients.
	mapWatches atomic.Int64
}

// Open opens the listener and prepares the server; connections wait until Serve is called. Errors are ErrOptions,
// *InsecureListenError, and network errors.
func Open(options Options) (*Node, error) {
	if err := options.Validate(); err != nil {
		return nil, err
	}
	options = options.withDefaults()
	options.Transport.Dial = slices.Concat([]grpc.DialOption{
		grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: keepaliveTime, Timeout: peerKeepaliveTimeout}), // the server's keepalive policy permits this rate
	}, options.dialOptions(), options.Transport.Dial)
	streams, err := transport.New(options.Transport)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrOptions, err)
	}
	listener, err := listen(options)
	if err != nil {
		return nil, errors.Join(err, streams.Close())
	}
	n := &Node{
		StreamServer: newStreamServer(options), listener: newLimitListener(listener, options.ConnectionsMax),
		transport: streams,
	}
	n.listener.files, n.listener.maxForMemory = options.Files, n.connectionsForMemory
	n.server = grpc.NewServer(n.serverOptions()...)
	n.health = newHealth(n)
	streams.RegisterServer(n.server)
	n.RegisterSessionService(n.server)
	pb.RegisterAdminServiceServer(n.Registrar(), &adminServer{node: n})
	n.health.register(n.server)
	reflection.Register(n.server)
	n.running.Go(n.options.Env, n.health.run)
	return n, nil
}

func (n *Node) serverOptions() []grpc.ServerOption {
	message := max(MessageBytesMax+FrameOverhead, transport.PayloadBytesMaxDefault+transport.MessageOverhead,
		n.options.Transport.PayloadBytesMax+transport.MessageOverhead)
	return append(append(n.options.Transport.ServerOptions(), n.options.serverCredentials()...),
		grpc.ForceServerCodecV2(wire.NewCodec()),
		grpc.MaxRecvMsgSize(message),
		grpc.MaxSendMsgSize(message),
		grpc.ReadBufferSize(n.options.readBufferBytes()),
		grpc.MaxConcurrentStreams(streamsMax),
		grpc.ConnectionTimeout(handshakeTimeout),
		grpc.KeepaliveParams(keepalive.ServerParameters{MaxConnectionIdle: n.options.IdleTimeout, Time: keepaliveTime, Timeout: keepaliveTimeout}),
		grpc.WaitForHandlers(true),
		grpc.ChainUnaryInterceptor(n.guardUnary, validUTF8Interceptor),
		grpc.StreamInterceptor(func(service any, stream grpc.ServerStream, info *grpc.StreamServerInfo, handle grpc.StreamHandler) error {
			who := n.options.Guard.callerOf(stream.Context())
			if err := who.authorizeCall(info.FullMethod, nil); err != nil {
				if info.FullMethod == pb.AdminService_Trace_FullMethodName {
					n.audit(stream.Context(), who, auditTrace, deniedError(err))
				}
				return deniedStatus(err)
			}
			release, err := n.admitStream(stream.Context(), who, info.FullMethod)
			if err != nil {
				return err
			}
			defer release()
			// Long-lived streams (WatchMap, health) end when the node stops.
			ctx, cancel := context.WithCancel(stream.Context())
			defer cancel()
			defer context.AfterFunc(n.stopping, cancel)()
			guarded := &guardedStream{ServerStream: stream, ctx: ctx}
			if info.FullMethod != pb.SessionService_Session_FullMethodName { // a stream authorizes each request instead
				guarded.caller, guarded.method = who, info.FullMethod
			}
			return handle(service, guarded)
		}),
	)
}

// guardedStream is a stream whose context is canceled when the node stops. If method is set, the stream also ends when its
// caller's token expires or is revoked.
type guardedStream struct {
	grpc.ServerStream
	ctx    context.Context
	caller *caller
	method string
}

// SendMsg sends a message if the caller's token is still valid.
func (s *guardedStream) SendMsg(message any) error {
	if s.caller != nil && s.caller.token != nil {
		if err := s.caller.authorizeCall(s.method, nil); errors.Is(err, errUnauthenticated) {
			return deniedStatus(err)
		}
	}
	return s.ServerStream.SendMsg(message)
}

// Context returns the stream's context.
func (s *guardedStream) Context() context.Context { return s.ctx }

// Transport returns the transport to the other nodes. A replica's Group must be created there before its backend is
// opened.
func (n *Node) Transport() *transport.Transport { return n.transport }

// Registrar accepts additional gRPC services until Serve is called.
func (n *Node) Registrar() grpc.ServiceRegistrar { return guardedRegistrar{n} }

// guardedRegistrar authenticates unary calls before their requests are read; an interceptor runs only afterwards. A tap handle
// would run earlier still, but gRPC keeps the context of a call that it rejects until the deadline, which the client chooses.
type guardedRegistrar struct{ node *Node }

// RegisterService implements grpc.ServiceRegistrar.
func (r guardedRegistrar) RegisterService(service *grpc.ServiceDesc, implementation any) {
	guarded := *service
	guarded.Methods = slices.Clone(service.Methods)
	for i, method := range service.Methods {
		name := "/" + service.ServiceName + "/" + method.MethodName
		guarded.Methods[i].Handler = func(server any, ctx context.Context, read func(any) error, interceptor grpc.UnaryServerInterceptor) (any, error) {
			if err := r.node.authenticateUnary(ctx, name); err != nil {
				return nil, err
			}
			return method.Handler(server, ctx, read, interceptor)
		}
	}
	r.node.server.RegisterService(&guarded, implementation)
}

// Addr returns the address on which the node listens.
func (n *Node) Addr() string { return n.listener.Addr().String() }

// Advertise returns the address at which others reach the node.
func (n *Node) Advertise() string {
	if n.options.Advertise != "" {
		return n.options.Advertise
	}
	return n.Addr()
}

// Serve serves connections until Drain or Close, and then returns nil. It must be called only once.
func (n *Node) Serve() error {
	err := n.server.Serve(transit.Listener{Listener: n.listener})
	if err != nil && !errors.Is(err, grpc.ErrServerStopped) {
		return fmt.Errorf("node: serving: %w", err)
	}
	return nil
}

// Drain shuts the node down gracefully. It transfers the primary role of every group that this node leads, waiting at most 1 s.
// It then rejects new requests with CODE_UNAVAILABLE, waits for those in flight, checkpoints replicas that would have a long
// log to replay, sends the remaining responses, and closes the node. Replication continues throughout. If ctx ends first, Drain
// closes the node at once, and returns the context's error if a request was still in flight.
func (n *Node) Drain(ctx context.Context) error {
	n.transferPrimaries(ctx)
	n.draining.Store(true)
	n.health.refresh()
	err := n.awaitResponses(ctx)
	n.checkpoint(ctx)
	wg, cancel := context.WithTimeout(ctx, shutdownGrace)
	defer cancel()
	n.shutdown(wg)
	return err
}

// Close closes the node at once, abandoning requests in flight, and waits for all its goroutines. It may be called repeatedly,
// and after Drain.
func (n *Node) Close() error {
	n.draining.Store(true)
	over, cancel := context.WithCancel(context.Background())
	cancel()
	n.shutdown(over)
	return nil
}

// awaitResponses waits until no stream has a request in flight.
func (n *Node) awaitResponses(ctx context.Context) error {
	n.mu.Lock()
	streams := slices.Collect(maps.Keys(n.streams))
	n.mu.Unlock()
	for _, s := range streams {
		select {
		case <-s.idleSignal():
		case <-ctx.Done():
			return ctxerr.Cause(ctx)
		}
	}
	return nil
}

// shutdown ends every stream gracefully until the context ends, and then by force. Concurrent calls wait for the first one.
func (n *Node) shutdown(graceful context.Context) {
	n.stopOnce.Do(func() {
		start := time.Now()
		n.end()
		if err := n.transport.Close(); err != nil {
			n.options.Logger.Warn("closing the transport", "error", err)
		}
		n.stopServer(graceful)
		n.running.Wait(n.options.Env)
		n.options.Logger.Info("node closed", "address", n.Addr(), "after", time.Since(start))
	})
}

// stopServer lets the handlers return and their output be sent until graceful ends, and then closes every
// connection.
func (n *Node) stopServer(graceful context.Context) {
	stopped := make(chan struct{})
	if graceful.Err() == nil {
		go func() {
			defer close(stopped)
			n.server.GracefulStop()
		}()
		select {
		case <-stopped:
		case <-graceful.Done():
		}
	} else {
		close(stopped)
	}
	n.listener.closeAll()
	n.server.Stop()
	<-stopped
	// The server closes only a listener on which it serves.
	_ = n.listener.Close()
}

// shutdownCheckpointOpsMin is the number of operations since the last checkpoint above which Drain writes a new one. Replaying
// this many takes a few milliseconds.
const shutdownCheckpointOpsMin = 1000

// checkpoint writes checkpoints to speed up the next start. A failure loses nothing, because the operations are also in the
// log. Witnesses have no state to checkpoint.
func (n *Node) checkpoint(ctx context.Context) {
	var wg sync.WaitGroup
	defer wg.Wait()
	for group, replica := range *n.replicas.Load() {
		status := replica.Replicator.Status()
		if status.Failure != nil || status.Role == replication.RoleWitness || status.Applied <= status.Checkpoint+shutdownCheckpointOpsMin {
			continue
		}
		wg.Go(func() {
			start := time.Now()
			if err := replica.Replicator.Checkpoint(ctx); err != nil {
				n.options.Logger.Warn("cannot write a checkpoint at shutdown", "group", group, "error", err)
				return
			}
			n.options.Logger.Info("wrote a checkpoint at shutdown", "group", group, "op", status.Applied, "after", time.Since(start))
		})
	}
}

// handoverTimeout limits how long Drain waits for a primary transfer. Without the transfer, clients would have to wait until
// the group detects that its primary is gone.
const handoverTimeout = time.Second

// transferPrimaries transfers the primary role of every group that this node leads, in parallel.
func (n *Node) transferPrimaries(ctx context.Context) {
	var wg sync.WaitGroup
	defer wg.Wait()
	for group, replica := range *n.replicas.Load() {
		primary, can := replica.Replicator.(replication.PrimaryTransferer)
		if !can || !replica.Replicator.Status().Leading {
			continue
		}
		wg.Go(func() {
			start := time.Now()
			replica.prepareHandover(ctx)
			ctx, cancel := context.WithTimeout(ctx, handoverTimeout)
			defer cancel()
			switch err := primary.TransferPrimary(ctx, 0); {
			case err == nil:
				n.options.Logger.Info("transferred the primary role", "group", group, "after", time.Since(start))
			case !errors.Is(err, replication.ErrNoMember): // a group with one member has no other replica
				n.options.Logger.Warn("cannot transfer the primary role", "group", group, "error", err)
			}
		})
	}
}

// Counters returns the counters of the StreamServer, of the listener and, with the prefix "peers_", of the transport.
func (n *Node) Counters() map[string]uint64 {
	counters := n.StreamServer.Counters()
	counters["connections_open"], counters["connections_turned_away"] = n.listener.count()
	for name, count := range n.transport.Counters() {
		counters["peers_"+name] = count
	}
	if n.options.Vitals != nil {
		maps.Copy(counters, n.options.Vitals())
	}
	return counters
}

// serverCredentials returns the server's TLS option, or nil without certificates.
func (o *Options) serverCredentials() []grpc.ServerOption {
	if o.Certificates == nil {
		return nil
	}
	return []grpc.ServerOption{grpc.Creds(o.Certificates.Server(certs.ServerOptions{Cluster: o.Cluster, Prefer: o.PreferTLS, Enroll: o.Enroll}))}
}

// dialOptions returns the TLS option for connections to other nodes, or nil without certificates.
func (o *Options) dialOptions() []grpc.DialOption {
	if o.Certificates == nil {
		return nil
	}
	return []grpc.DialOption{o.Certificates.DialNodes(o.Cluster, o.PreferTLS)}
}
