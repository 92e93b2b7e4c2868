package transport

import (
	"context"
	"errors"
	"math/rand/v2"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/resolver/manual"

	"github.com/viewline/viewline/internal/base/sys/fastio"
	"github.com/viewline/viewline/internal/parts/wire/frame"
	pb "github.com/viewline/viewline/proto/viewline/v1"
)

const (
	// frameOverhead is an upper bound on what a frame adds to its payload on the wire.
	frameOverhead = 64
	// flushBytesMax keeps a large burst from delaying later frames; a larger frame is sent alone.
	flushBytesMax = 1 << 20
	// streamWindowBytes and connectionWindowBytes are large enough for a fast local network.
	streamWindowBytes     = 4 << 20
	connectionWindowBytes = 16 << 20
	bufferBytes           = 64 << 10
	// keepaliveTime is slightly more than the shortest ping interval that a gRPC server allows by default; the server
	// closes the connection after the third ping that comes too early.
	keepaliveTime = 5*time.Minute + 10*time.Second
	// keepaliveTimeout is the timeout of a ping. On Linux, the kernel also closes a connection whose sent
	// data is unacknowledged for this long.
	keepaliveTimeout = 3 * time.Second
	// lookupTimeout is the time that an attempt to connect gets for the name lookup, beyond Options.ConnectTimeout.
	lookupTimeout = 8 * time.Second
)

// peer is a connection to one address, with a bounded queue and one stream of frames.
type peer struct {
	transport  *Transport
	address    string
	connection *grpc.ClientConn
	resolver   *manual.Resolver
	targets    atomic.Uint64 // calls of freshTarget
	client     pb.PeerServiceClient
	writer     *frame.Writer[*pb.PeerFrame]
	progress   sendProgress
	refs       int         // guarded by Transport.mu
	retired    atomic.Bool // no longer in use
	priority   priorityConn
	// accepted is the stream that the peer has accepted; nil: none is open.
	accepted atomic.Pointer[outboundStream]

	// The following fields belong to the writer's goroutine.
	stream  *outboundStream // nil: not connected
	retryAt time.Time       // no attempt before this time
	failed  int             // number of consecutive short-lived streams
	reached bool            // a stream was opened at least once
	created time.Time
}

// startupGrace suppresses warnings about a peer that was never reached, because the nodes of a cluster start one after
// another.
const startupGrace = 3 * time.Second

// outboundStream is one stream of frames to a peer.
type outboundStream struct {
	stream        pb.PeerService_ExchangeClient
	cancel        context.CancelFunc
	hello         *pb.PeerHello
	opened        time.Time
	helloSent     bool        // the handshake was sent; used only by the writer's goroutine
	closedByPeer  atomic.Bool // the peer ended it
	closedLocally atomic.Bool // this side ended it
}

func newPeer(t *Transport, address string) (*peer, error) {
	p := &peer{transport: t, address: address, created: time.Now(), resolver: manual.NewBuilderWithScheme("passthrough")}
	p.resolver.InitialState(p.freshTarget())
	options := append(dialOptions(t.options, t.identity), grpc.WithResolvers(p.resolver))
	if !strings.HasPrefix(address, "unix:") {
		options = slices.Insert(options, 0, grpc.WithContextDialer(p.dial))
	}
	connection, err := grpc.NewClient("passthrough:///"+address, options...)
	if err != nil {
		return nil, err
	}
	p.connection, p.client = connection, pb.NewPeerServiceClient(connection)
	p.writer = frame.NewWriter(frame.Options[*pb.PeerFrame]{
		ItemsMax: t.options.QueueFramesMax, BytesMax: t.options.QueueBytesMax,
		FlushBytesMax: min(flushBytesMax, t.options.PayloadBytesMax),
		Size:          func(f *pb.PeerFrame) int { return len(f.GetPayload()) + frameOverhead },
	}, p.flush)
	return p, nil
}

// dial opens a TCP connection whose writes advance the progress. ConnectTimeout begins after the lookup, so that a name
// which has led to a vanished machine is soon looked up again.
func (p *peer) dial(ctx context.Context, address string) (net.Conn, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	timeout := p.transport.options.ConnectTimeout
	timer := time.AfterFunc(lookupTimeout+timeout, cancel)
	defer timer.Stop()
	dialer := net.Dialer{Control: func(string, string, syscall.RawConn) error { // it precedes each connect
		timer.Reset(timeout)
		return nil
	}}
	conn, err := dialer.DialContext(ctx, "tcp", address)
	if err != nil {
		return nil, err
	}
	return p.progress.observe(fastio.Wrap(conn, keepaliveTimeout)), nil
}

// dialOptions are the transport's own options; Options.Dial overrides them. A passthrough target is resolved at every
// attempt to connect, so that a peer may get another IP address.
func dialOptions(options Options, identity []grpc.DialOption) []grpc.DialOption {
	message := options.PayloadBytesMax + MessageOverhead
	return slices.Concat([]grpc.DialOption{
		grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithNoProxy(),
		grpc.WithDisableRetry(),
		grpc.WithDisableServiceConfig(),
		grpc.WithIdleTimeout(0),
		grpc.WithInitialWindowSize(streamWindowBytes),
		grpc.WithInitialConnWindowSize(connectionWindowBytes),
		grpc.WithReadBufferSize(bufferBytes),
		grpc.WithWriteBufferSize(bufferBytes),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(message), grpc.MaxCallSendMsgSize(message)),
		grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: keepaliveTime, Timeout: keepaliveTimeout}),
		grpc.WithConnectParams(grpc.ConnectParams{
			Backoff: backoff.Config{
				BaseDelay: options.BackoffMin, Multiplier: 2, Jitter: 0.5, MaxDelay: options.BackoffMax,
			},
			MinConnectTimeout: lookupTimeout + options.ConnectTimeout,
		}),
	}, identity, options.Dial)
}

// flush sends frames, or drops them if the peer is unreachable: they would be stale when the peer returns, and the
// backend retransmits what is still needed.
func (p *peer) flush(frames []*pb.PeerFrame) error {
	c := &p.transport.counters
	s := p.connected()
	p.progress.submit(len(frames), s == nil)
	if s == nil || !s.send(frames) {
		c.drop(dropNotConnected, len(frames))
		return nil
	}
	bytes := 0
	for _, f := range frames {
		bytes += len(f.GetPayload())
	}
	c.framesSent.Add(uint64(len(frames)))
	c.bytesSent.Add(uint64(bytes))
	c.messagesSent.Add(1)
	return nil
}

// send sends frames, with the handshake in the first message, and reports whether the stream accepted them. If not,
// watch receives the error from the stream and logs it.
func (s *outboundStream) send(frames []*pb.PeerFrame) bool {
	request := &pb.ExchangeRequest{Frames: frames}
	if !s.helloSent {
		s.helloSent, request.Hello = true, s.hello
	}
	err := s.stream.Send(request)
	if err != nil {
		s.closedByPeer.Store(true)
	}
	return err == nil
}

// connected returns the stream, which it opens if necessary, or nil if the peer cannot be reached.
func (p *peer) connected() *outboundStream {
	hello := p.transport.registry.Load().hello
	if s := p.stream; s != nil {
		if !s.closedByPeer.Load() && s.hello == hello {
			return s
		}
		p.closeStream(s)
	}
	if time.Now().Before(p.retryAt) {
		return nil
	}
	p.stream = p.open(hello)
	return p.stream
}

// closeStream abandons a stream. If the peer has closed it, the next attempt backs off, exponentially while streams are
// short-lived. If only its handshake is stale, there is no delay.
func (p *peer) closeStream(s *outboundStream) {
	p.stream = nil
	if !s.closedByPeer.Load() {
		// Sent frames still arrive; the peer ends the stream after them.
		s.closedLocally.Store(true)
		_ = s.stream.CloseSend()
		return
	}
	s.cancel()
	p.transport.counters.streamsLost.Add(1)
	if time.Since(s.opened) > 2*p.transport.options.BackoffMax {
		p.failed = 0
	}
	p.backOff(p.failed)
	p.failed++
}

// backOff delays the next attempt by BackoffMin<<doublings, at most BackoffMax. Half of the delay is jitter.
func (p *peer) backOff(doublings int) {
	o := p.transport.options
	delay := o.BackoffMax
	if doublings < 32 {
		delay = min(delay, o.BackoffMin<<doublings)
	}
	p.retryAt = time.Now().Add(delay/2 + rand.N(delay/2+1))
}

// open opens a stream. gRPC's own backoff decides when to connect; between its attempts open fails at once.
func (p *peer) open(hello *pb.PeerHello) *outboundStream {
	t := p.transport
	ctx, cancel := context.WithCancel(t.ctx)
	timer := time.AfterFunc(t.options.ConnectTimeout, cancel)
	stream, err := p.client.Exchange(ctx, grpc.ForceCodecV2(newCodec()))
	if !timer.Stop() && err == nil {
		err = context.DeadlineExceeded
	}
	s := &outboundStream{stream: stream, cancel: cancel, hello: hello, opened: time.Now()}
	if err != nil || !t.start(func() { p.watch(s) }) {
		cancel()
		p.backOff(0)
		if err != nil && t.ctx.Err() == nil && !p.retired.Load() && (p.reached || time.Since(p.created) >= startupGrace) {
			t.notices.warn("peer unreachable", "peer", p.address, "error", err)
		}
		return nil
	}
	p.reached = true
	t.counters.streamsOpened.Add(1)
	t.options.Logger.Debug("stream to peer opened", "peer", p.address)
	return s
}

// watch waits for the end of a stream and logs it. The peer sends nothing but the reason of a refusal.
func (p *peer) watch(s *outboundStream) {
	defer s.cancel()
	t := p.transport
	if header, err := s.stream.Header(); err == nil && header != nil {
		p.accepted.Store(s)
		defer p.accepted.CompareAndSwap(s, nil)
	}
	response, err := s.stream.Recv()
	s.closedByPeer.Store(true)
	if s.closedLocally.Load() || t.ctx.Err() != nil || p.retired.Load() {
		return
	}
	if err == nil {
		t.notices.warn("peer refuses our frames", "peer", p.address, "reason", truncate(response.GetRefused()))
		t.counters.refusedByPeer.Add(1)
		p.resolver.UpdateState(p.freshTarget())
		return
	}
	t.notices.warn("stream to peer ended", "peer", p.address, "error", err)
}

// reasonBytesMax bounds how much of a reason from a peer is stored and logged.
const reasonBytesMax = 256

func truncate(reason string) string {
	if len(reason) <= reasonBytesMax {
		return reason
	}
	// Copy it, so that the rest of the text can be freed.
	return strings.Clone(reason[:reasonBytesMax]) + "..."
}

// retire closes a connection that is no longer used. The connection is closed before the queue, so that no flush has to
// wait.
func (p *peer) retire() {
	if ahead := p.detachPriority(); ahead != nil {
		ahead.retire()
	}
	p.retired.Store(true)
	_ = p.connection.Close() // it is no longer in use
	p.writer.Close()
}

// close ends the writer and the connection. The transport's context has ended, so nothing more is sent.
func (p *peer) close() error {
	var first error
	if ahead := p.detachPriority(); ahead != nil {
		first = ahead.close()
	}
	p.writer.Close()
	return errors.Join(first, p.connection.Close())
}

// priorityConn is a second connection to a peer's address, with its own queue, for frames that must not wait behind
// large ones. It is opened on first use, and only once the ordinary stream is open, so that a peer that accepts only
// one stream accepts the ordinary one. To the peer it is just another stream from this node.
type priorityConn struct {
	mu     sync.Mutex // guards the fields below
	conn   *peer      // nil: not used yet
	closed bool
}

// SendAhead is like Send, for a short payload that must not wait behind large ones, such as a heartbeat. The payload
// may overtake earlier ones, and may arrive twice until the priority connection is open.
func (g *Group) SendAhead(to uint32, payload []byte) { g.send(to, payload, true) }

// priorityPeer returns the priority connection, or p itself if there is none.
func (p *peer) priorityPeer() *peer {
	p.priority.mu.Lock()
	defer p.priority.mu.Unlock()
	if p.priority.conn == nil && !p.priority.closed && p.accepted.Load() != nil {
		p.priority.conn, _ = newPeer(p.transport, p.address) // the address was valid for the first connection
	}
	if p.priority.conn == nil {
		return p
	}
	return p.priority.conn
}

// detachPriority returns the priority connection, or nil, and prevents a new one. It is called when p is closed.
func (p *peer) detachPriority() *peer {
	p.priority.mu.Lock()
	defer p.priority.mu.Unlock()
	conn := p.priority.conn
	p.priority.conn, p.priority.closed = nil, true
	return conn
}
