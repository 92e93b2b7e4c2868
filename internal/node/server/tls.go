package server

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/status"

	"github.com/viewline/viewline/internal/admin/operator"
	"github.com/viewline/viewline/internal/base/env"
	"github.com/viewline/viewline/internal/node/config"
	"github.com/viewline/viewline/internal/node/datadir"
	"github.com/viewline/viewline/internal/node/provision"
	"github.com/viewline/viewline/internal/node/rpc"
	"github.com/viewline/viewline/internal/parts/access/certs"
	"github.com/viewline/viewline/internal/parts/access/enroll"
	"github.com/viewline/viewline/internal/parts/wire"
	pb "github.com/viewline/viewline/proto/viewline/v1"
)

// A node of viewline start has its certificate either from the operator (Identity), or from the join CA, which the founder creates
// and which every node receives in exchange for a token (enroll.go). With that CA a node certifies itself, so it can restart after
// its certificate has expired, or at a new address, while the coordinator is waiting for it. Keeping the key at the coordinator would
// protect little: the planner may put the coordinator on any node, and any node may create tokens.
//
// Writing the CA is the commit point. Before it a node has no TLS state that matters; after it, everything else is derived.

const (
	// renewalInterval is how often a node checks whether it must renew its certificate. It bounds the outage after a step of the clock.
	renewalInterval = time.Minute
	// defaultAuditFile is the audit log of a node with the join CA, unless a node.toml names one.
	defaultAuditFile = "audit.jsonl"
)

// nodeTLS is the TLS state of a Store. Apart from ca, it does not change once the node serves.
type nodeTLS struct {
	// directory is the node's identity directory, or "" without TLS. tokens is set if the join CA fills it.
	directory string
	tokens    bool
	// source is for probes. It is nil while the node has no certificate.
	source *certs.Source
	// ca is set once it is on disk. created is the CA that this run has created, if any.
	ca      atomic.Pointer[certs.Authority]
	created *certs.Authority
}

// UsesTLS reports whether the node will require TLS.
func (o *StoreOptions) UsesTLS() bool { return o.usesTokens() || o.Identity != "" }

func (o *StoreOptions) usesTokens() bool {
	return o.Token != nil || provision.HasJoinCA(o.Directory)
}

func (o *StoreOptions) validateTLS() error {
	switch {
	case !o.UsesTLS():
		return nil
	case o.Embedded:
		return fmt.Errorf("%w, or it uses TLS: run it with viewline start, and connect with an identity", ErrJoined)
	case o.ForRestore:
		return fmt.Errorf("%w: --for-restore excludes TLS: restore on loopback, and then restart with --token-file", rpc.ErrOptions)
	case o.usesTokens():
		return nil
	case len(o.Join) == 0:
		return fmt.Errorf("%w: a node's --identity needs --join", rpc.ErrOptions)
	}
	_, err := certs.Read(o.Identity) // before the directory is created
	return identityError(err)
}

func identityError(err error) error {
	if err != nil {
		return fmt.Errorf("%w: the node's identity: %w", config.ErrConfig, err)
	}
	return nil
}

// loadTLS opens the certificate that the node has before it contacts others. record may be nil.
func (s *Store) loadTLS(record *provision.Record) (err error) {
	o, t := s.options, &s.tls
	switch t.tokens, s.TLS = o.usesTokens(), o.UsesTLS(); {
	case t.tokens:
		if err := certs.RemoveStaged(o.Directory); err != nil {
			return err
		}
		t.directory = provision.NodeIdentity(o.Directory)
		if !provision.HasJoinCA(o.Directory) {
			return nil
		}
		ca, err := certs.ReadAuthority(provision.JoinCA(o.Directory))
		if err != nil {
			return identityError(err)
		}
		t.ca.Store(ca)
		return s.certify(ca)
	case o.Identity != "":
		t.directory = o.Identity
		if t.source, err = certs.Open(o.Identity, nil); err != nil {
			return identityError(err)
		}
		o.Layout.Cluster = t.source.Identity().Cluster
		return identityError(t.source.CheckNode(clusterOf(t.source), s.Address))
	case record != nil && record.TLS:
		return fmt.Errorf("%w: this node's cluster uses TLS: pass the node's --identity or, if the cluster has join tokens, --token-file", ErrCannotJoin)
	}
	return nil
}

func clusterOf(source *certs.Source) [16]byte {
	id, _ := (&config.NodeConfig{Cluster: source.Identity().Cluster}).ClusterID() // zero without a certificate
	return id
}

// certify makes the node's certificate cover its address and former ones, and opens it.
func (s *Store) certify(ca *certs.Authority, former ...string) (err error) {
	if err = ca.KeepNode(s.tls.directory, append([]string{s.Address}, former...)); err == nil {
		s.tls.source, err = certs.Open(s.tls.directory, nil)
	}
	return identityError(err)
}

// checkFilesTLS refuses to run replicas that were configured for the operator's CA without it.
func (s *Store) checkFilesTLS(configs []*config.NodeConfig) error {
	at := slices.IndexFunc(configs, func(c *config.NodeConfig) bool { return c.TLS != nil })
	if at < 0 || s.tls.source != nil {
		return nil
	}
	return fmt.Errorf("%w: this node has certificates already: pass --join and --identity %s, and no --token-file", config.ErrConfig, configs[at].TLS.Directory)
}

// prepareTLS gives a node with a token its certificate. The founder creates the CA, and any other node obtains it.
func (s *Store) prepareTLS(ctx context.Context, record *provision.Record, configs []*config.NodeConfig) (err error) {
	o, t := s.options, &s.tls
	if !record.TLS {
		err = s.checkFilesTLS(configs)
	}
	switch {
	case err != nil || !t.tokens:
		return err
	case t.ca.Load() != nil:
	case provision.IsFounder(o.Directory) && !record.TLS:
		t.created, err = provision.NewJoinCA(o.Directory, record.Cluster)
	case !slices.ContainsFunc(o.Join, func(address string) bool { return address != s.Address }):
		err = fmt.Errorf("%w: this node does not have the cluster's CA, and needs the address of a node that does in --join", ErrCannotJoin)
	default:
		_, err = s.awaitCluster(ctx, nil, record.Cluster)
	}
	if err != nil {
		return err
	}
	return s.certify(cmp.Or(t.created, t.ca.Load()), wire.Each(configs, (*config.NodeConfig).Address)...)
}

// commitTLS makes TLS permanent, once the replicas are open. Only then is it known whether a new CA would cut the founder off
// from other members.
func (s *Store) commitTLS(ctx context.Context, record *provision.Record) error {
	directory := s.options.Directory
	if ca := s.tls.created; ca != nil {
		if err := operator.Poll(ctx, func() error { return s.checkAlone(record) }); err != nil {
			return errors.Join(err, provision.RemoveIdentities(directory))
		}
		if err := ca.Write(provision.JoinCA(directory)); err != nil {
			return err
		}
		s.tls.ca.Store(ca)
	}
	if admin := provision.AdminIdentity(directory); s.tls.tokens && datadir.Exists(admin, certs.CertificateFile) {
		s.AdminIdentity = s.directory.pin.Display(admin)
	}
	if !s.TLS || record.TLS {
		return nil
	}
	record.TLS = true
	return record.Write(directory)
}

// checkAlone returns an operator.Final unless the node has the only replicas of the cluster. Until a replica has replayed its log,
// it may report an earlier membership, so the error is transient until each one leads its group.
func (s *Store) checkAlone(record *provision.Record) error {
	replicas := s.node.local()
	replaying := slices.ContainsFunc(replicas, func(r *localReplica) bool { return !r.hosted.Load().Replicator.Status().Leading })
	switch {
	case len(replicas) < len(record.Replicas) || !s.node.isOnlyMember():
		return operator.Final{Err: fmt.Errorf("%w: other nodes have replicas of this cluster, and do not use TLS: start this one without --token-file; "+
			"docs/operate/SECURITY.md says how to move a cluster to TLS", ErrCannotJoin)}
	case replaying:
		return errors.Join(s.node.failure(), errors.New("cluster: the replicas have not replayed their logs"))
	}
	return nil
}

// withTLS adds the node's TLS settings. The first node.toml that has a [tls] table supplies all but the directory.
func (s *Store) withTLS(process *config.ProcessSettings, configs []*config.NodeConfig) *config.ProcessSettings {
	if s.tls.directory == "" {
		return process
	}
	settings := config.TLS{Administrators: []string{config.FirstUser}}
	if at := slices.IndexFunc(configs, func(c *config.NodeConfig) bool { return c.TLS != nil }); at >= 0 {
		settings = *configs[at].TLS
	}
	settings.Directory, process.TLS = s.tls.directory, &settings
	if s.tls.tokens {
		process.Audit = cmp.Or(process.Audit, filepath.Join(s.options.Directory, defaultAuditFile))
	}
	return process
}

// keepCertified renews the node's certificate until ctx ends. The node reloads the files by itself.
func (s *Store) keepCertified(ctx context.Context) {
	for ; ctx.Err() == nil; env.Pause(ctx, renewalInterval) {
		addresses := append([]string{s.Address}, wire.Each(s.node.ownMoves(), (*pb.AddressChange).GetFrom)...)
		err := s.checkDirectory()
		if err == nil {
			err = s.tls.ca.Load().KeepNode(s.tls.directory, addresses)
		}
		if err != nil {
			s.options.Node.Logger.Warn("cannot renew the node's certificate; retrying", "error", err)
		}
	}
}

// dialAnyNode lets a --join address be an alias that is in no certificate. It is only for finding the cluster: an
// outdated name may lead to another node, and a stream of requests would stay there after the name is corrected.
func dialAnyNode(source *certs.Source) grpc.DialOption {
	return grpc.WithTransportCredentials(source.Client(certs.ClientOptions{AnyAddress: true}))
}

// probe probes one address with the node's certificate, or else with its token, or else in plaintext.
func (s *Store) probe(
	ctx context.Context, d *probeDialer, address string, request *pb.ProbeRequest,
) (*pb.ProbeResponse, error) {
	if s.tls.source == nil && s.tls.tokens {
		return probeWithToken(ctx, d, *s.options.Token, address, request)
	}
	conn, err := d.dial(ctx, address)
	if err != nil {
		return nil, err
	}
	defer conn.Close() //nolint:errcheck // gRPC has usually closed it
	connected := func(context.Context, string) (net.Conn, error) { return conn, nil }
	dial := []grpc.DialOption{grpc.WithContextDialer(connected)}
	switch source := s.tls.source; {
	case source != nil && s.tls.tokens:
		dial = append(dial, dialAnyNode(source))
	case source != nil:
		dial = append(dial, source.DialNodes(clusterOf(source), false))
	}
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	return operator.Probe(ctx, address, request, dial...)
}

// tlsRefusal returns the advice for a probe that has failed because of TLS or a token, or "".
func tlsRefusal(err error) string {
	switch {
	case err == nil:
		return ""
	case errors.Is(err, enroll.ErrRefused):
		return err.Error()
	case errors.Is(err, operator.ErrDenied) && certs.IsTLSRequired(err):
		return "it requires TLS; pass --token-file with a token from viewline nodes token --for 1h, or --identity with a node certificate"
	case errors.Is(err, operator.ErrDenied):
		return "it rejects this node's certificate; check --identity: " + err.Error()
	}
	if _, cause, found := strings.Cut(status.Convert(err).Message(), certs.ErrPeer.Error()+": "); found { // gRPC keeps only the text
		return strings.TrimSuffix(cause, `"`) + "; check --identity and --join"
	}
	return ""
}

// checkOthers is checkCluster for a round of probes. It also fails if the addresses that respond disagree with this node about TLS,
// unless the node has run with its certificate before: the fault is then theirs.
func (s *Store) checkOthers(ctx context.Context, own string, strict bool) error {
	results := s.probeOthers(ctx, s.newProbeDialer(), &pb.ProbeRequest{})
	at := slices.IndexFunc(results, func(r probeResult) bool { return tlsRefusal(r.err) != "" })
	if at >= 0 && (strict || s.tls.source == nil) &&
		!slices.ContainsFunc(results, func(r probeResult) bool { return fmt.Sprintf("%x", r.response.GetCluster()) == own }) {
		return fmt.Errorf("%w through %s: %s", ErrCannotJoin, results[at].address, tlsRefusal(results[at].err))
	}
	return checkCluster(own, results, strict)
}
