package server

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"slices"

	"google.golang.org/grpc"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/protobuf/proto"

	"github.com/viewline/viewline/internal/base/env"
	"github.com/viewline/viewline/internal/node/config"
	"github.com/viewline/viewline/internal/node/provision"
	"github.com/viewline/viewline/internal/parts/access/certs"
	"github.com/viewline/viewline/internal/parts/access/enroll"
	"github.com/viewline/viewline/internal/parts/roster"
	"github.com/viewline/viewline/internal/parts/route"
	"github.com/viewline/viewline/internal/parts/wire"
	pb "github.com/viewline/viewline/proto/viewline/v1"
)

// Limits of a founder's server, which anybody can reach.
const (
	founderConnectionsMax  = 4 * joinAddressesMax
	founderStreamsMax      = 16
	founderRequestBytesMax = 4096
)

// probeWithToken is a probe over the protocol of package enroll.
func probeWithToken(
	ctx context.Context, d *probeDialer, token enroll.Key, address string, request *pb.ProbeRequest,
) (*pb.ProbeResponse, error) {
	message, err := proto.Marshal(request)
	if err != nil {
		return nil, err
	}
	conn, err := d.dial(ctx, address)
	if err != nil {
		return nil, err
	}
	if message, err = enroll.Call(ctx, conn, token, message); err != nil {
		return nil, err
	}
	response := &pb.ProbeResponse{}
	if err := proto.Unmarshal(message, response); err != nil {
		return nil, err
	}
	// Otherwise a host that forwards the connection to an empty founder could hide the one that has the data.
	if len(response.GetCluster()) == 0 && response.GetAddress() != address {
		return nil, fmt.Errorf("the founder %s responds at this address: %w", response.GetAddress(), enroll.ErrRetry)
	}
	return response, nil
}

// saveJoinCA writes the CA from a round of probes, which must be that of the cluster own.
func (s *Store) saveJoinCA(own string, results []probeResult) error {
	if err := checkCluster(own, results, true); err != nil {
		return err
	}
	at := slices.IndexFunc(results, func(r probeResult) bool { return len(r.response.GetCaKey()) > 0 })
	if at < 0 {
		return fmt.Errorf("%w: no node has sent the cluster's CA", ErrCannotJoin)
	}
	ca, err := certs.ParseAuthority(results[at].response.GetCaCertificate(), results[at].response.GetCaKey())
	if err != nil {
		return identityError(err)
	}
	if err := ca.Write(provision.JoinCA(s.options.Directory)); err != nil {
		return err
	}
	s.tls.ca.Store(ca)
	return nil
}

// founderOptions returns the options for serveAsFounder.
func (s *Store) founderOptions() ([]grpc.ServerOption, error) {
	options := []grpc.ServerOption{
		grpc.ConnectionTimeout(probeTimeout), grpc.MaxConcurrentStreams(founderStreamsMax), grpc.MaxRecvMsgSize(founderRequestBytesMax),
		grpc.KeepaliveParams(keepalive.ServerParameters{MaxConnectionAge: enroll.Timeout, MaxConnectionAgeGrace: probeTimeout}),
	}
	if source := s.tls.source; source != nil {
		return append(options, grpc.Creds(source.Server(certs.ServerOptions{Cluster: clusterOf(source)}))), nil
	} else if !s.tls.tokens {
		return options, nil
	}
	source, err := certs.Untrusted()
	if err != nil {
		return nil, err
	}
	server := &enroll.Server{
		Lookup: func(_ context.Context, id uint64) (enroll.Entry, enroll.Verdict) {
			if id != s.options.Token.ID() {
				return enroll.Entry{}, enroll.OtherFounder
			}
			return enroll.Entry{Key: *s.options.Token}, enroll.Accepted
		},
		Respond: func(net.Addr, uint64, []byte) ([]byte, error) {
			return proto.Marshal(&pb.ProbeResponse{Founders: s.options.Join, Address: s.Address})
		},
	}
	return append(options, grpc.Creds(source.Server(certs.ServerOptions{Enroll: func(conn *tls.Conn) { server.Serve(context.Background(), conn) }}))), nil
}

// enrollFunc returns rpc.Options.Enroll.
func (s *Store) enrollFunc() func(*tls.Conn) {
	if !s.tls.tokens {
		return nil
	}
	server := &enroll.Server{
		Lookup: s.lookupToken, Respond: s.respondToJoiner,
		Refused: func(from net.Addr, id uint64, reason error) { s.node.rpc.AuditJoin(from, id, "", reason.Error()) },
	}
	return func(conn *tls.Conn) { server.Serve(context.Background(), conn) }
}

// lookupToken asks the coordinator every time, so that a revocation takes effect at once.
func (s *Store) lookupToken(ctx context.Context, id uint64) (enroll.Entry, enroll.Verdict) {
	if s.tls.ca.Load() == nil {
		return enroll.Entry{}, enroll.Unavailable
	}
	response, err := s.callTokens(ctx, joinKeyRequest(id))
	switch {
	case err != nil || !response.GetFounded():
		return enroll.Entry{}, enroll.Unavailable
	case len(response.GetTokens()) != 1 || len(response.GetTokens()[0].GetKey()) != roster.TokenKeyBytes:
		return enroll.Entry{}, enroll.Unknown
	}
	token := wire.ParseJoinToken(response.GetTokens()[0])
	return enroll.Entry{Key: enroll.Key([]byte(token.Key)), Expired: token.Expired(response.GetNowMillis()), Revoked: token.Revoked}, enroll.Accepted
}

func joinKeyRequest(id uint64) *pb.Request {
	return &pb.Request{Body: &pb.Request_JoinKey{JoinKey: &pb.JoinKeyRequest{Id: id}}}
}

func (s *Store) callTokens(ctx context.Context, request *pb.Request) (*pb.JoinTokensResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, heartbeatTimeout)
	defer cancel()
	router, err := s.node.router.await(ctx)
	if err != nil {
		return nil, err
	}
	response, err := router.Do(ctx, route.Call{Group: config.CoordinatorGroup, Request: request, Resend: true})
	return response.GetJoinTokens(), err
}

// respondToJoiner answers the probe of a client with a valid token. It gets the CA's certificate, and a joiner that is
// admitted also gets the key.
func (s *Store) respondToJoiner(from net.Addr, id uint64, message []byte) ([]byte, error) {
	request := &pb.ProbeRequest{}
	if err := proto.Unmarshal(message, request); err != nil || len(request.GetJoiner()) > roster.AddressBytesMax {
		return nil, errors.New("cluster: malformed probe")
	}
	if rejection := s.node.rpc.CheckAudit(); rejection != nil && request.GetJoiner() != "" {
		return nil, errors.New(rejection.GetMessage())
	}
	response, err := storeService{store: s}.Probe(context.Background(), request)
	if err != nil {
		return nil, err
	}
	certificate, key, err := s.tls.ca.Load().PEM()
	if err != nil {
		return nil, err
	}
	response.CaCertificate = certificate
	if joiner := request.GetJoiner(); joiner != "" {
		s.node.rpc.AuditJoin(from, id, joiner, response.GetRefusal())
		if response.GetRefusal() == "" {
			response.CaKey = key
		}
	}
	return proto.Marshal(response)
}

// startTokenTasks starts the renewal of the certificate and, on the founder, the logging of the founding token. The channel is
// closed once that is done and the node is registered.
func (s *Store) startTokenTasks(a *agent) (ready <-chan struct{}) {
	if s.tls.tokens {
		s.node.tasks.start(s.keepCertified)
	}
	if s.options.Token == nil || !provision.IsFounder(s.options.Directory) {
		return a.registered
	}
	done := make(chan struct{})
	s.node.tasks.start(func(ctx context.Context) {
		select {
		case <-a.registered:
		case <-ctx.Done():
		}
		for ; ctx.Err() == nil; env.Pause(ctx, joinRetryInterval) {
			if s.addFoundingToken(ctx, *s.options.Token) == nil {
				close(done)
				return
			}
		}
	})
	return done
}

func (s *Store) addFoundingToken(ctx context.Context, key enroll.Key) error {
	// The coordinator would ignore a second founding token, but the audit log would show it.
	if response, err := s.callTokens(ctx, joinKeyRequest(key.ID())); err != nil || response.GetFounded() {
		return err
	}
	_, err := s.callTokens(ctx, &pb.Request{Body: &pb.Request_JoinTokens{JoinTokens: &pb.JoinTokensRequest{Add: &pb.JoinToken{Id: key.ID(), Key: key[:]}}}})
	return err
}
