package cluster_test

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"math/big"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/clustertest"
	"github.com/viewline/viewline/internal/parts/access/certs"
	"github.com/viewline/viewline/internal/testing/tempdir"
	"github.com/viewline/viewline/internal/testing/testutil"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/replication/transport"
)

// visitor tries every port of a node, with one identity.
type visitor struct {
	who     string
	dial    credentials.TransportCredentials
	http    *http.Client
	scheme  string
	refused string // by everything but the peer service; nothing: the caller is let in
	peer    string // by the peer service
	profile string // by the profiles of the admin port
}

// issued returns the identity directory of a certificate that a CA signs. It trusts the cluster's CA too, so that the
// cluster is the one to refuse.
func issued(t *testing.T, authority *certs.Authority, names certs.Names, trusted []byte) string {
	t.Helper()
	directory := tempdir.New(t)
	names.Cluster = authority.Cluster
	require.NoError(t, authority.Issue(directory, names, false))
	file := filepath.Join(directory, certs.AuthoritiesFile)
	own, err := os.ReadFile(file)
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(file, append(own, trusted...), 0o600))
	return directory
}

// expired returns an identity directory like issued, whose certificate was valid a day ago.
func expired(t *testing.T, authority string, name *url.URL) string {
	t.Helper()
	signer, err := tls.LoadX509KeyPair(filepath.Join(authority, certs.AuthoritiesFile), filepath.Join(authority, certs.AuthorityKeyFile))
	require.NoError(t, err)
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	require.NoError(t, err)
	data, err := x509.CreateCertificate(rand.Reader, &x509.Certificate{
		SerialNumber: big.NewInt(1), URIs: []*url.URL{name}, NotBefore: time.Now().Add(-48 * time.Hour), NotAfter: time.Now().Add(-24 * time.Hour),
	}, signer.Leaf, key.Public(), signer.PrivateKey)
	require.NoError(t, err)
	secret, err := x509.MarshalPKCS8PrivateKey(key)
	require.NoError(t, err)
	directory := tempdir.New(t)
	trusted, err := os.ReadFile(filepath.Join(authority, certs.AuthoritiesFile))
	require.NoError(t, err)
	for name, text := range map[string][]byte{
		certs.AuthoritiesFile: trusted, certs.CertificateFile: pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: data}),
		certs.KeyFile: pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: secret}),
	} {
		require.NoError(t, os.WriteFile(filepath.Join(directory, name), text, 0o600))
	}
	return directory
}

// visit returns a visitor with the identity in a directory. It uses Go's own TLS, as other programs would.
func visit(t *testing.T, who, directory string) visitor {
	t.Helper()
	pool := x509.NewCertPool()
	authorities, err := os.ReadFile(filepath.Join(directory, certs.AuthoritiesFile))
	require.NoError(t, err)
	require.True(t, pool.AppendCertsFromPEM(authorities))
	config := &tls.Config{RootCAs: pool, MinVersion: tls.VersionTLS13}
	if pair, err := tls.LoadX509KeyPair(filepath.Join(directory, certs.CertificateFile), filepath.Join(directory, certs.KeyFile)); err == nil {
		config.Certificates = []tls.Certificate{pair}
	}
	return visitor{
		who: who, dial: credentials.NewTLS(config), scheme: "https",
		http: &http.Client{Transport: &http.Transport{TLSClientConfig: config, DisableKeepAlives: true, DialContext: network.DialContext}},
	}
}

// visitors returns the clients under test. address belongs to a node with a replica of every group.
func visitors(t *testing.T, c *cluster.Cluster, directory, address string) []visitor {
	authority, err := certs.ReadAuthority(filepath.Join(directory, "authority"))
	require.NoError(t, err)
	trusted, err := os.ReadFile(filepath.Join(directory, "authority", certs.AuthoritiesFile))
	require.NoError(t, err)
	other, err := certs.NewAuthority("ffeeddccbbaa99887766554433221100")
	require.NoError(t, err)

	nobody := tempdir.New(t)
	require.NoError(t, os.WriteFile(filepath.Join(nobody, certs.AuthoritiesFile), trusted, 0o600))
	all := []visitor{
		visit(t, "no certificate", nobody),
		visit(t, "another cluster's user", issued(t, other, certs.Names{User: "admin"}, trusted)),
		visit(t, "another cluster's node", issued(t, other, certs.Names{Addresses: []string{address}}, trusted)),
		visit(t, "an expired certificate", expired(t, filepath.Join(directory, "authority"), &url.URL{Scheme: "viewline", Host: authority.Cluster, Path: "/user/admin"})),
		{who: "plaintext", dial: insecure.NewCredentials(), http: web, scheme: "http", refused: "requires TLS"},
		visit(t, "the administrator", c.Identity()),
		visit(t, "a node of another address", issued(t, authority, certs.Names{Addresses: []string{"127.0.0.1:1"}}, trusted)),
	}
	all[0].refused = "presented no certificate"
	all[1].refused, all[2].refused = "was not signed by a CA in ca.crt", "was not signed by a CA in ca.crt"
	all[3].refused = "the certificate has expired"
	for i := range all {
		all[i].peer, all[i].profile = all[i].refused, all[i].refused
	}
	all[5].peer = "only nodes may replicate"
	all[6].peer = "the certificate is for 127.0.0.1:1, but replica"
	all[6].profile = "only administrators may collect profiles"
	return all
}

// Every port of every node is tried with every kind of invalid certificate.
func TestInvalidCertificatesAreRejectedOnEveryPort(t *testing.T) {
	testutil.SkipUnlessFullOrRace(t)
	onBackends(t, testInvalidCertificatesAreRejectedOnEveryPort)
}

func testInvalidCertificatesAreRejectedOnEveryPort(t *testing.T, backend string) {
	directory := tempdir.New(t)
	c := startCluster(t, cluster.Options{Directory: directory, Coordinators: 1, Shards: 1, Replicas: 3, Backend: backend, Admin: true, TLS: true})
	require.NoError(t, clustertest.Clerk(t, c).Put(t.Context(), "a", []byte("1")))
	groups := c.Groups()
	for _, v := range visitors(t, c, directory, groups[1].Members[0].Address) {
		testutil.Step(t, v.who, func(t *testing.T) {
			for _, group := range groups {
				for _, member := range group.Members {
					v.tryNode(t, group.ID, member.Replica, member.Address)
					v.tryAdmin(t, c.AdminAddrs()[cluster.NodeName(group.ID, member.Replica)])
				}
			}
		})
	}
}

func (v *visitor) requireAnswer(t *testing.T, where, want string, err error) {
	t.Helper()
	if want == "" {
		require.NoError(t, err, where)
		return
	}
	require.ErrorContains(t, err, want, where)
}

// tryNode calls every service of a node.
func (v *visitor) tryNode(t *testing.T, group, replica uint32, address string) {
	t.Helper()
	connection, err := grpc.NewClient("passthrough:///"+address, grpc.WithTransportCredentials(v.dial), grpc.WithNoProxy(), onNetwork[0])
	require.NoError(t, err)
	defer func() { require.NoError(t, connection.Close()) }()
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	status, err := pb.NewAdminServiceClient(connection).NodeStatus(ctx, &pb.NodeStatusRequest{})
	v.requireAnswer(t, "admin service", v.refused, err)
	id := status.GetCluster()

	session, err := pb.NewSessionServiceClient(connection).Session(ctx)
	require.NoError(t, err)
	_ = session.Send(&pb.SessionRequest{Version: 1, Cluster: id}) // the response says why it failed
	_, err = session.Recv()
	v.requireAnswer(t, "session", v.refused, err)

	if group == cluster.CoordinatorGroup {
		watch, err := pb.NewMapServiceClient(connection).WatchMap(ctx, &pb.WatchMapRequest{Version: 1, Cluster: id})
		require.NoError(t, err)
		_, err = watch.Recv()
		v.requireAnswer(t, "map", v.refused, err)
	}
	if group == cluster.CoordinatorGroup || id == nil && v.peer == "" {
		return // it has no other replicas for which a node could speak
	}
	stream, err := pb.NewPeerServiceClient(connection).Exchange(ctx)
	require.NoError(t, err)
	_ = stream.Send(&pb.ExchangeRequest{Hello: &pb.PeerHello{
		Version: transport.Version, Cluster: id, Replicas: []*pb.PeerReplica{{Group: group, Replica: replica%3 + 1, Incarnation: 1}},
	}})
	answer, err := stream.Recv()
	if err == nil {
		err = errors.New(answer.GetRefused())
	}
	v.requireAnswer(t, "peer service", v.peer, err)
}

// tryAdmin requests the metrics, a profile and the health check. Only the last is open to all.
func (v *visitor) tryAdmin(t *testing.T, address string) {
	t.Helper()
	for path, want := range map[string]string{"/metrics": v.refused, "/debug/pprof/cmdline": v.profile, "/healthz": ""} {
		if v.who == "plaintext" {
			want = "Client sent an HTTP request to an HTTPS server"
		}
		v.requireAnswer(t, path, want, v.read(t, v.scheme+"://"+address+path))
	}
}

func (v *visitor) read(t *testing.T, url string) error {
	t.Helper()
	request, err := http.NewRequestWithContext(t.Context(), http.MethodGet, url, nil)
	require.NoError(t, err)
	response, err := v.http.Do(request)
	require.NoError(t, err)
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	require.NoError(t, err)
	if response.StatusCode != http.StatusOK {
		return fmt.Errorf("%s: %s", response.Status, text)
	}
	return nil
}

// TestClientsWithoutAnIdentity: a clerk learns at once why it is refused, and refuses a node that it does not trust.
func TestClientsWithoutAnIdentity(t *testing.T) { inVirtualTime(t, testClientsWithoutAnIdentity) }

func testClientsWithoutAnIdentity(t *testing.T) {
	c := startCluster(t, cluster.Options{Coordinators: 1, Shards: 1, Replicas: 1, TLS: true})
	other, err := certs.NewAuthority("ffeeddccbbaa99887766554433221100")
	require.NoError(t, err)
	for identity, want := range map[string]string{
		"": "this node requires TLS",
		issued(t, other, certs.Names{User: "ann"}, nil): "the node is not trusted",
	} {
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
		_, err := clerk.Dial(ctx, clerk.Options{DialOptions: onNetwork, Coordinators: c.Endpoints(), Identity: identity, RefusedTimeout: time.Millisecond})
		cancel()
		require.ErrorContains(t, err, want)
	}
	_, err = clerk.Dial(t.Context(), clerk.Options{DialOptions: onNetwork, Coordinators: c.Endpoints(), Identity: tempdir.New(t)})
	require.ErrorIs(t, err, clerk.ErrOptions)
	require.ErrorContains(t, err, "ca.crt: no such file")
}

// TestMembersChangeWithTLS: a new node gets its certificate from the CA, and one that lost its disk keeps its own.
func TestMembersChangeWithTLS(t *testing.T) {
	testutil.SkipUnlessFullOrRace(t)
	inVirtualTime(t, testMembersChangeWithTLS)
}

func testMembersChangeWithTLS(t *testing.T) {
	c := startCluster(t, cluster.Options{Coordinators: 1, Shards: 1, Replicas: 3, TLS: true})
	added, err := c.AddNode(t.Context(), 1)
	require.NoError(t, err)
	require.NoError(t, c.ChangeMembers(t.Context(), 1, []uint32{added}, []uint32{1}))
	require.NoError(t, c.Kill(1, 2))
	require.NoError(t, c.RenewNode(t.Context(), 1, 2))
	require.NoError(t, c.ChangeMembers(t.Context(), 1, []uint32{2}, []uint32{2}))
	require.NoError(t, c.AwaitHealthy(t.Context()))
	for _, replica := range c.Survey(t.Context()) {
		require.WithinDuration(t, time.Now().AddDate(1, 0, 0), *replica.CertificateEnds, time.Hour)
	}
	require.NoError(t, clustertest.Clerk(t, c).Put(t.Context(), "a", []byte("1")))
}

// Health checks need no certificate, and the metrics show the expiry of the node's certificate.
func TestAdminPortWithCertificates(t *testing.T) { inVirtualTime(t, testAdminPortWithCertificates) }

func testAdminPortWithCertificates(t *testing.T) {
	c := startCluster(t, cluster.Options{Coordinators: 1, Shards: 1, Replicas: 1, Admin: true, TLS: true})
	directory := tempdir.New(t)
	authorities, err := os.ReadFile(filepath.Join(c.Identity(), certs.AuthoritiesFile))
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(filepath.Join(directory, certs.AuthoritiesFile), authorities, 0o600))
	nobody, administrator := visit(t, "nobody", directory), visit(t, "the administrator", c.Identity())
	for _, address := range c.AdminAddrs() {
		url := "https://" + address
		require.NoError(t, nobody.read(t, url+"/healthz"))
		require.NoError(t, nobody.read(t, url+"/readyz"))
		require.ErrorContains(t, nobody.read(t, url+"/metrics"), "403 Forbidden")
		response, err := administrator.http.Get(url + "/metrics")
		require.NoError(t, err)
		text, err := io.ReadAll(response.Body)
		require.NoError(t, errors.Join(err, response.Body.Close()))
		found := regexp.MustCompile(`(?m)^viewline_node_certificate_ends_seconds (\S+)$`).FindSubmatch(text)
		require.NotNil(t, found, "%s", text)
		ends, err := strconv.ParseFloat(string(found[1]), 64)
		require.NoError(t, err)
		require.Greater(t, ends, float64(time.Now().Unix()))
	}
}
