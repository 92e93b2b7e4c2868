package transport

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	peers "google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"

	"github.com/viewline/viewline/internal/parts/access"
	pb "github.com/viewline/viewline/proto/viewline/v1"
)

// helloReplicasMax bounds the replicas of one node that a handshake may name.
const helloReplicasMax = 4096

// server implements the PeerService.
type server struct {
	pb.UnimplementedPeerServiceServer
	transport *Transport
}

// backendBytesMax bounds the name of a backend.
const backendBytesMax = 255

// remoteReplica is a replica named in a handshake.
type remoteReplica struct {
	incarnation uint64
	backend     string
}

// inboundStream is the state of an incoming stream of frames.
type inboundStream struct {
	host         string
	hello        *pb.PeerHello                // nil before the handshake
	replicas     map[replicaKey]remoteReplica // the replicas that may send on it; nil before the handshake
	address      string                       // advertised in the handshake; may be empty
	unknownPeers map[groupReplica]bool
	rejoined     map[groupReplica]bool // later incarnations seen on this stream; see rejoinedPeer
	identity     peerIdentity
	// doubtfulSince is when a stream for another address began. A frame for a local replica clears it.
	doubtfulSince time.Time
	streamActivity
}

// hostOf returns the address of a stream's other end without the port, which differs for every connection.
func hostOf(ctx context.Context) string {
	other, ok := peers.FromContext(ctx)
	if !ok {
		return "unknown"
	}
	if host, _, err := net.SplitHostPort(other.Addr.String()); err == nil {
		return host
	}
	return other.Addr.String()
}

// refusal is why a stream is refused; the text is sent to the peer.
type refusal struct {
	reason refusalReason
	text   string
}

// Error returns the text for the peer.
func (r refusal) Error() string { return r.text }

func refuse(reason refusalReason, format string, arguments ...any) refusal {
	return refusal{reason, fmt.Sprintf(format, arguments...)}
}

// Exchange receives one peer's frames until either side ends the stream.
func (s *server) Exchange(stream pb.PeerService_ExchangeServer) error {
	t := s.transport
	from := &inboundStream{host: hostOf(stream.Context()), unknownPeers: map[groupReplica]bool{}, rejoined: map[groupReplica]bool{}}
	var err error
	if from.identity, err = peerIdentityOf(stream.Context()); err != nil {
		return t.endStream(stream, from, err)
	}
	select {
	case t.streams <- struct{}{}:
		defer func() { <-t.streams }()
	default:
		t.recordRefusal(from, refuse(refusedStreams, "too many streams of frames"))
		return status.Error(codes.ResourceExhausted, "too many streams of frames")
	}
	// A blocked Recv returns only when the stream ends, which requires this method to return. So receiving runs on its
	// own goroutine, and Close can end both.
	ended := make(chan error, 2)
	// A stream without a handshake must not hold its slot forever.
	handshakeTimer := time.AfterFunc(t.options.HandshakeTimeout, func() { ended <- refuse(refusedSilent, "handshake timed out") })
	defer handshakeTimer.Stop()
	if !t.start(func() {
		err := t.receive(stream, from, handshakeTimer)
		from.releasePeers()
		t.clones.unregister(from)
		ended <- err
	}) {
		return status.Error(codes.Unavailable, "node is closing")
	}
	select {
	case <-t.ctx.Done():
		return status.Error(codes.Unavailable, "node is closing")
	case err := <-ended:
		return t.endStream(stream, from, err)
	}
}

// endStream ends a stream. If err is a refusal, it sends the reason to the peer.
func (t *Transport) endStream(stream pb.PeerService_ExchangeServer, from *inboundStream, err error) error {
	var refused refusal
	if errors.As(err, &refused) {
		t.recordRefusal(from, refused)
		if refused.reason == refusedIdentity {
			access.Reject(stream.Context())
		}
		return stream.Send(&pb.ExchangeResponse{Refused: refused.Error()})
	}
	t.recordBadMessage(from, err)
	return err
}

// recordRefusal logs and counts a refused stream. It logs first, so that the log line exists once the counter has
// changed.
func (t *Transport) recordRefusal(from *inboundStream, cause refusal) {
	t.notices.Warn("peer refused", from.host+" "+cause.reason.name(), "peer", from.host, "reason", cause.reason.name(), "detail", truncate(cause.text))
	t.counters.refused[cause.reason].Add(1)
}

// recordBadMessage records a refusal if a stream ended with a message that gRPC could not decode. All other errors are
// caused by the network.
func (t *Transport) recordBadMessage(from *inboundStream, err error) {
	switch status.Code(err) {
	case codes.Internal:
		t.recordRefusal(from, refuse(refusedMalformed, "%v", err))
	case codes.ResourceExhausted:
		t.recordRefusal(from, refuse(refusedOversized, "%v", err))
	default:
	}
}

// receive handles the messages of a stream, and stops the timer after the handshake. It returns nil if the peer ended
// the stream normally.
func (t *Transport) receive(stream pb.PeerService_ExchangeServer, from *inboundStream, handshakeTimer *time.Timer) error {
	if t.dialedElsewhere(stream.Context()) {
		from.doubtfulSince = time.Now()
	}
	request := newIncoming()
	for {
		err := stream.RecvMsg(request)
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		if from.replicas == nil {
			if from.replicas, err = t.checkHandshake(request.GetHello()); err != nil {
				return err
			}
			if err := t.authorizeHandshake(from, request.GetHello()); err != nil {
				return err
			}
			from.hello = request.GetHello()
			from.address = from.hello.GetAddress()
			t.clones.register(from, request.GetHello().GetProcess())
			handshakeTimer.Stop()
			// The header tells the peer's gRPC that the stream is served, so that it no longer keeps messages for a
			// retry.
			if err := stream.SendHeader(metadata.MD{}); err != nil {
				return err
			}
		} else if request.GetHello() != nil {
			return refuse(refusedSecondHandshake, "a second handshake on one stream")
		}
		t.counters.messagesReceived.Add(1)
		t.checkForClone(from)
		for _, f := range request.GetFrames() {
			t.deliver(from, f)
		}
		request.release()
		if err := t.checkDestination(from); err != nil {
			return err
		}
	}
}

// checkHandshake checks a handshake and returns the replicas that may send, or a refusal.
func (t *Transport) checkHandshake(hello *pb.PeerHello) (map[replicaKey]remoteReplica, error) {
	if hello == nil {
		return nil, refuse(refusedNoHandshake, "the first message carries no handshake")
	}
	if err := checkVersion(hello); err != nil {
		return nil, err
	}
	switch {
	case string(hello.GetCluster()) != string(t.options.Cluster[:]):
		return nil, refuse(refusedCluster, "this is cluster %x, not %.32x", t.options.Cluster, hello.GetCluster())
	case len(hello.GetReplicas()) > helloReplicasMax:
		return nil, refuse(refusedReplicas, "%d replicas in a handshake, at most %d", len(hello.GetReplicas()), helloReplicasMax)
	}
	if address := hello.GetAddress(); address != "" && checkAddress(address) != nil {
		return nil, refuse(refusedAddress, "the address %.64q is not HOST:PORT", address)
	}
	known := make(map[replicaKey]remoteReplica, len(hello.GetReplicas()))
	for _, replica := range hello.GetReplicas() {
		if len(replica.GetBackend()) > backendBytesMax {
			return nil, refuse(refusedReplicas, "backend name of %d bytes is too long", len(replica.GetBackend()))
		}
		known[replicaKey{replica.GetGroup(), replica.GetReplica()}] = remoteReplica{replica.GetIncarnation(), replica.GetBackend()}
	}
	return known, nil
}

// deliver passes a frame to its receiver, or drops and counts it.
func (t *Transport) deliver(from *inboundStream, f *pb.PeerFrame) {
	who, named := from.replicas[replicaKey{f.GetGroup(), f.GetFrom()}]
	if !named || who.incarnation != f.GetIncarnation() {
		t.drop(from, f, dropUnknownSender)
		return
	}
	g := t.registry.Load().groups[replicaKey{f.GetGroup(), f.GetTo()}]
	if g == nil {
		t.drop(from, f, dropUnknownReceiver)
		return
	}
	from.doubtfulSince = time.Time{}
	if who.backend != g.local.Backend {
		t.dropOtherBackend(f, who.backend, g.local.Backend)
		return
	}
	if reason, bad := g.checkFrame(from, f); bad {
		t.drop(from, f, reason)
		return
	}
	if !g.deliver(f.GetFrom(), f.GetPayload()) {
		t.drop(from, f, dropUnknownReceiver)
		return
	}
	t.counters.framesReceived.Add(1)
	t.counters.bytesReceived.Add(uint64(len(f.GetPayload())))
}

// dropOtherBackend drops a frame whose sender uses another backend than the receiver.
func (t *Transport) dropOtherBackend(f *pb.PeerFrame, there, here string) {
	t.notices.warn("a replica of this group has another backend: a group cannot change its backend, so one of the two replicas is misconfigured",
		"group", f.GetGroup(), "from", f.GetFrom(), "to", f.GetTo(), "there", backendName(there), "here", backendName(here))
	t.counters.drop(dropBackend, 1)
}

func backendName(name string) string {
	if name == "" {
		return "vr"
	}
	return truncate(name)
}

// drop counts a frame that is not delivered, and logs a warning if no correct peer would send it. A missing receiver
// is normal while a replica starts or ends.
func (t *Transport) drop(from *inboundStream, f *pb.PeerFrame, reason dropReason) {
	defer t.counters.drop(reason, 1)
	if reason == dropUnknownReceiver || reason == dropFault {
		return
	}
	t.notices.Warn("frame dropped", from.host+" "+reason.name(), "peer", from.host, "reason", reason.name(),
		"group", f.GetGroup(), "from", f.GetFrom(), "to", f.GetTo())
}

// checkFrame reports whether a frame for this replica must be dropped, and why.
func (g *Group) checkFrame(from *inboundStream, f *pb.PeerFrame) (dropReason, bool) {
	o := g.transport.options
	switch {
	case len(f.GetPayload()) > o.PayloadBytesMax:
		return dropOversized, true
	case checksum(f) != f.GetChecksum():
		return dropChecksum, true
	case !g.authorized(from, f.GetFrom()):
		return dropIdentity, true
	case !g.accepts(from, f.GetFrom()):
		return dropNotMember, true
	case !o.Pass(g.local.Group, f.GetFrom(), g.local.Replica):
		return dropFault, true
	}
	return 0, false
}
