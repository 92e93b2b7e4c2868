package rpc

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/reflection"

	"github.com/viewline/viewline/internal/certs"
	"github.com/viewline/viewline/internal/wire"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/replication/transport"
)

const (
	// handshakeTimeout is how long a new connection may take for the HTTP/2 handshake.
	handshakeTimeout = 10 * time.Second
	// A client that disappears without closing its connection is noticed after the sum of these times, another node
	// a little sooner.
	keepaliveTime        = 10 * time.Second
	keepaliveTimeout     = 5 * time.Second
	peerKeepaliveTimeout = 3 * time.Second
	streamsMax           = 4096 // for one connection
	// shutdownGrace is how long Drain lets clients read their answers after all requests are answered.
	shutdownGrace = 2 * time.Second
)

// Node is one listener and the replicas behind it. Create it with Open, add replicas, and call Serve; end it with
// Drain or Close. The node does not close replicators and handlers; their owner must do that afterwards.
type Node struct {
	*Sessions
	listener  *limitListener
	server    *grpc.Server
	transport *transport.Transport
	health    *health
	stopOnce  sync.Once
}

// Open opens the listener and prepares the server; connections wait until Serve is called. Errors are ErrOptions,
// *InsecureListenError, and network errors.
func Open(options Options) (*Node, error) {
	if err := options.Validate(); err != nil {
		return nil, err
	}
	options = options.withDefaults()
	options.Transport.Dial = slices.Concat([]grpc.DialOption{
		grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: keepaliveTime, Timeout: peerKeepaliveTimeout}), // nodes allow it
	}, options.dialOptions(), options.Transport.Dial)
	streams, err := transport.New(options.Transport)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrOptions, err)
	}
	listener, err := listen(options)
	if err != nil {
		return nil, errors.Join(err, streams.Close())
	}
	connections, err := connectionsMax(options.ConnectionsMax)
	if err != nil {
		return nil, errors.Join(err, listener.Close(), streams.Close())
	}
	if connections < options.ConnectionsMax {
		options.Logger.Info("lowering the connection limit to fit the limit on open files", "most", connections, "wanted", options.ConnectionsMax)
	}
	n := &Node{Sessions: newSessions(options), listener: newLimitListener(listener, connections), transport: streams}
	n.server = grpc.NewServer(n.serverOptions()...)
	n.health = newHealth(n)
	streams.RegisterServer(n.server)
	n.RegisterSessionService(n.server)
	pb.RegisterAdminServiceServer(n.server, &adminServer{node: n})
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
		grpc.MaxConcurrentStreams(streamsMax),
		grpc.ConnectionTimeout(handshakeTimeout),
		grpc.KeepaliveParams(keepalive.ServerParameters{MaxConnectionIdle: n.options.IdleTimeout, Time: keepaliveTime, Timeout: keepaliveTimeout}),
		grpc.WaitForHandlers(true),
		grpc.ChainUnaryInterceptor(n.guardUnary, validUTF8Interceptor),
		grpc.StreamInterceptor(func(service any, stream grpc.ServerStream, info *grpc.StreamServerInfo, handle grpc.StreamHandler) error {
			who := n.options.Guard.callerOf(stream.Context())
			if err := who.authorizeCall(info.FullMethod, nil); err != nil {
				return deniedStatus(err)
			}
			// Streams without an end of their own (WatchMap, health) end with the node.
			ctx, cancel := context.WithCancel(stream.Context())
			defer cancel()
			defer context.AfterFunc(n.stopping, cancel)()
			ending := &guardedStream{ServerStream: stream, ctx: ctx}
			if info.FullMethod != pb.SessionService_Session_FullMethodName { // there each request is judged
				ending.caller, ending.method = who, info.FullMethod
			}
			return handle(service, ending)
		}),
	)
}

// guardedStream is a stream whose context ends with the node. If it has a method, it also ends when the token of its caller does not count
// any more.
type guardedStream struct {
	grpc.ServerStream
	ctx    context.Context
	caller *caller
	method string
}

// SendMsg sends a message to a caller who may still have it.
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
func (n *Node) Registrar() grpc.ServiceRegistrar { return n.server }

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
	if err := n.server.Serve(n.listener); err != nil && !errors.Is(err, grpc.ErrServerStopped) {
		return fmt.Errorf("node: serving: %w", err)
	}
	return nil
}

// Drain shuts the node down gracefully. First it hands over the primary's role of every group that a replica of
// this node leads, for at most 1 s. Then it refuses new requests with CODE_UNAVAILABLE, waits until the current
// ones are answered, lets replicas with many operations above their checkpoint write one, sends the remaining
// answers and closes the node. Replication continues until all this is done. If ctx ends first, Drain closes the
// node at once, and returns the context's cause if a request was still unanswered.
func (n *Node) Drain(ctx context.Context) error {
	n.transferPrimaries(ctx)
	n.draining.Store(true)
	n.health.refresh()
	err := n.awaitResponses(ctx)
	n.checkpoint(ctx)
	closing, cancel := context.WithTimeout(ctx, shutdownGrace)
	defer cancel()
	n.shutdown(closing)
	return err
}

// Close closes the node at once, without answering current requests. It returns when all goroutines of the node
// have ended. Closing twice, or after Drain, is harmless.
func (n *Node) Close() error {
	n.draining.Store(true)
	over, cancel := context.WithCancel(context.Background())
	cancel()
	n.shutdown(over)
	return nil
}

// awaitResponses waits until the requests of every session are answered.
func (n *Node) awaitResponses(ctx context.Context) error {
	n.mu.Lock()
	sessions := slices.Collect(maps.Keys(n.sessions))
	n.mu.Unlock()
	for _, s := range sessions {
		select {
		case <-s.idleSignal():
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	return nil
}

// shutdown ends every stream gracefully, or by force when graceful ends first. A second caller waits for the first.
func (n *Node) shutdown(graceful context.Context) {
	n.stopOnce.Do(func() {
		began := time.Now()
		n.end()
		if err := n.transport.Close(); err != nil {
			n.options.Logger.Warn("closing the transport", "error", err)
		}
		n.stopServer(graceful)
		n.running.Wait(n.options.Env)
		n.options.Logger.Info("node closed", "address", n.Addr(), "after", time.Since(began))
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

// shutdownCheckpointOpsMin is the number of operations that a replica may have to execute again at its next start. If there
// are more, Drain writes a checkpoint first. Executing this many takes a few milliseconds.
const shutdownCheckpointOpsMin = 1000

// checkpoint lets every replica of this node write a checkpoint, so that its next start is fast. This is optional:
// operations that are not in a checkpoint are in the log. A witness executes nothing.
func (n *Node) checkpoint(ctx context.Context) {
	var writing sync.WaitGroup
	defer writing.Wait()
	for group, hosted := range *n.replicas.Load() {
		status := hosted.Replicator.Status()
		if status.Failure != nil || status.Role == replication.RoleWitness || status.Applied <= status.Checkpoint+shutdownCheckpointOpsMin {
			continue
		}
		writing.Go(func() {
			began := time.Now()
			if err := hosted.Replicator.Checkpoint(ctx); err != nil {
				n.options.Logger.Warn("cannot write a checkpoint at shutdown", "group", group, "error", err)
				return
			}
			n.options.Logger.Info("wrote a checkpoint at shutdown", "group", group, "op", status.Applied, "after", time.Since(began))
		})
	}
}

// handoverTimeout limits how long Drain waits for other nodes to take over the primary's roles of this one.
// Without the handover, clients would have to wait until the groups notice that their primaries are gone.
const handoverTimeout = time.Second

// transferPrimaries makes all replicas of this node that are primaries hand over that role, in parallel.
func (n *Node) transferPrimaries(ctx context.Context) {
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
				n.options.Logger.Info("transferred the primary role", "group", group, "after", time.Since(began))
			case !errors.Is(err, replication.ErrNoMember): // a group with one member has no other replica
				n.options.Logger.Warn("cannot transfer the primary role", "group", group, "error", err)
			}
		})
	}
}

// Counters adds the connections. Those of the transport begin with "peers_".
func (n *Node) Counters() map[string]uint64 {
	counted := n.Sessions.Counters()
	counted["connections_open"], counted["connections_turned_away"] = n.listener.count()
	for name, count := range n.transport.Counters() {
		counted["peers_"+name] = count
	}
	return counted
}

// serverCredentials returns the option that makes the server speak TLS, if it has certificates.
func (o *Options) serverCredentials() []grpc.ServerOption {
	if o.Certificates == nil {
		return nil
	}
	return []grpc.ServerOption{grpc.Creds(o.Certificates.Server(certs.ServerOptions{Cluster: o.Cluster, Prefer: o.PreferTLS}))}
}

// dialOptions returns the option for connections to other nodes, if this one has certificates.
func (o *Options) dialOptions() []grpc.DialOption {
	if o.Certificates == nil {
		return nil
	}
	return []grpc.DialOption{o.Certificates.DialNodes(o.Cluster, o.PreferTLS)}
}
