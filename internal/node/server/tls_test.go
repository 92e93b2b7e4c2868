package server

import (
	"context"
	"encoding/hex"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/node/config"
	"github.com/viewline/viewline/internal/node/provision"
	"github.com/viewline/viewline/internal/parts/access/certs"
	"github.com/viewline/viewline/internal/parts/access/enroll"
	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/manage"
)

// useToken gives the nodes that start from now on a token, or none if it is "". The clients get the identity that node 1 issues.
func (f *fleet) useToken(token string) {
	var key *enroll.Key
	if token != "" {
		parsed, err := enroll.ParseToken(token)
		require.NoError(f, err)
		key = &parsed
	}
	f.secure = func(_ int, options *StoreOptions) { options.Token = key }
	if f.identity == "" {
		f.identity = provision.AdminIdentity(f.directory(1))
	}
}

func (f *fleet) useNewToken() string {
	token, _ := enroll.NewToken()
	f.useToken(token)
	return token
}

func (f *fleet) refused(i int, reason string, join ...int) {
	f.Helper()
	err := f.launch(i, f.options(i, join...))()
	require.ErrorIs(f, err, ErrCannotJoin)
	require.ErrorContains(f, err, reason)
	require.NoDirExists(f, provision.JoinCA(f.directory(i)))
}

func (f *fleet) put(nodes ...int) {
	c := f.clerk(clerk.Hooks{}, nodes...)
	require.NoError(f, c.Put(f.ctx, "k", []byte("v")))
	require.NoError(f, c.Close())
}

func (f *fleet) requireKept(nodes ...int) {
	f.Helper()
	c := f.clerk(clerk.Hooks{}, nodes...)
	value, err := c.Get(f.ctx, "k")
	require.NoError(f, err)
	require.Equal(f, "v", string(value))
	require.NoError(f, c.Close())
}

// dialError returns the error of a clerk that cannot connect.
func (f *fleet) dialError(nodes ...int) error {
	ctx, cancel := context.WithTimeout(f.ctx, time.Second)
	defer cancel()
	c, err := clerk.Dial(ctx, clerk.Options{Coordinators: f.addresses(nodes...), Identity: f.identity, DialOptions: DialThrough(f.network, "")})
	if err == nil {
		f.Cleanup(func() { c.Close() })
	}
	return err
}

func TestAClusterWithATokenSurvivesItsFounder(t *testing.T) {
	testutil.SkipUnlessFullOrRace(t)
	runFleet(t, config.BackendVR, wipeTheFounder)
}

func wipeTheFounder(f *fleet) {
	f.useNewToken()
	all := f.found(3)
	require.Equal(f, f.identity, f.nodes[1].AdminIdentity)
	require.Empty(f, f.nodes[2].AdminIdentity)
	f.identity = filepath.Join(f.root, "admin")
	require.NoError(f, os.Rename(f.nodes[1].AdminIdentity, f.identity))
	f.put(all...)
	f.settle(f.manager(all...))

	f.wipe(1)
	options := f.options(1, all...)
	options.Expect = 3
	require.NoError(f, f.launch(1, options)())
	require.Equal(f, f.nodes[2].Cluster, f.nodes[1].Cluster)
	f.settle(f.manager(all...))
	f.requireKept(1)
}

func TestOnlyAValidTokenAdmitsANode(t *testing.T) {
	runFleet(t, config.BackendVR, admitOnlyValidTokens)
}

func admitOnlyValidTokens(f *fleet) {
	founding := f.useNewToken()
	log, err := os.Create(filepath.Join(f.root, "log"))
	require.NoError(f, err)
	defer log.Close()
	f.logger = slog.New(slog.NewTextHandler(log, &slog.HandlerOptions{Level: slog.LevelDebug}))
	f.start(1)
	f.put(1)
	c := f.manager(1)
	short, _, err := c.CreateToken(f.ctx, time.Second)
	require.NoError(f, err)
	long, issued, err := c.CreateToken(f.ctx, time.Hour)
	require.NoError(f, err)
	tokens, err := c.Tokens(f.ctx)
	require.NoError(f, err)
	require.NoError(f, c.RevokeToken(f.ctx, tokens[0].ID))
	require.ErrorContains(f, c.RevokeToken(f.ctx, "12"), "no join token 0000000000000012")
	require.NotContains(f, c.RevokeToken(f.ctx, long).Error(), long)
	_, _, err = c.CreateToken(f.ctx, 366*24*time.Hour)
	require.ErrorIs(f, err, manage.ErrRefused)

	require.NoError(f, f.stop(1))
	f.start(1) // with the revoked token
	time.Sleep(2 * time.Second)
	wrong, _ := enroll.NewToken()
	for token, reason := range map[string]string{founding: "was revoked", short: "has expired", wrong: "not one of this cluster", "": "it requires TLS"} {
		f.useToken(token)
		options := f.options(2, 1)
		options.Node.Insecure = true
		require.ErrorContains(f, f.launch(2, options)(), reason)
		entries, err := os.ReadDir(f.directory(2))
		require.NoError(f, err)
		require.Empty(f, entries)
	}
	f.useToken(long)
	f.start(2, 1)
	tokens, err = c.Tokens(f.ctx)
	require.NoError(f, err)
	require.Equal(f, []manage.Token{
		{ID: tokens[0].ID, Founding: true, Revoked: true}, {ID: tokens[1].ID, Expires: tokens[1].Expires, Expired: true}, issued,
	}, tokens)

	audit, err := config.ReadText(filepath.Join(f.directory(1), defaultAuditFile))
	require.NoError(f, err)
	require.Contains(f, audit, fmt.Sprintf(`"result":"done","token":%q,"address":%q`, issued.ID, f.address(2)))
	require.Equal(f, []int{4, 4, 2}, []int{
		strings.Count(audit, `"audit":"join"`), strings.Count(audit, `"add-join-token"`), strings.Count(audit, `"revoke-join-token"`),
	}, audit)
	logged, err := config.ReadText(log.Name())
	require.NoError(f, err)
	require.Contains(f, logged, issued.ID)
	for _, token := range []string{founding, short, long, wrong} {
		key, _ := enroll.ParseToken(token)
		for _, secret := range []string{token[len(token)-16:], hex.EncodeToString(key[:8]), "PRIVATE KEY"} {
			require.NotContains(f, audit+logged, secret)
		}
	}
	f.requireKept(2)
	f.requirePrivate(1)
	f.requirePrivate(2)
}

// requirePrivate checks that only the owner can read a node's keys and logs, even if its directory itself is open to all.
func (f *fleet) requirePrivate(i int) {
	entries, err := os.ReadDir(f.directory(i))
	require.NoError(f, err)
	for _, entry := range entries {
		info, err := entry.Info()
		require.NoError(f, err)
		require.True(f, info.Mode().Perm()&0o077 == 0 || runtime.GOOS == "windows", "%s has mode %v", entry.Name(), info.Mode())
	}
}

func TestTokensSurviveFailoverRepairMovesAndNewAddresses(t *testing.T) {
	testutil.SkipUnlessFull(t)
	runFleet(t, config.BackendVR, changeEverythingWithTokens)
}

func changeEverythingWithTokens(f *fleet) {
	founding := f.useNewToken()
	all, none := f.found(3), manage.ChangeOptions{}
	c := f.manager(all...)
	f.put(all...)
	f.settle(c)
	timed, _, err := c.CreateToken(f.ctx, time.Hour)
	require.NoError(f, err)
	tokens, err := c.Tokens(f.ctx)
	require.NoError(f, err)
	_, err = c.SetPolicy(f.ctx, manage.Policy{Mode: manage.Repair, DeadAfter: 2 * time.Second}, none)
	require.NoError(f, err)
	require.NoError(f, c.EnableMoves(f.ctx, none))
	finish := f.load(all...)
	require.NoError(f, c.RevokeToken(f.ctx, tokens[0].ID))

	primary := all[slices.IndexFunc(all, func(i int) bool { return f.nodes[i].node.localOf(0).describe().GetServing() })]
	f.kill(primary)
	f.useToken(founding)
	f.refused(4, "was revoked", all...)
	f.useToken(timed)
	f.start(4, all...)
	f.await(c, "node 4 replaces the primary", func(s *manage.Status) bool { return s.Settled() && s.Node(f.address(primary)).Replicas == 0 })
	_, err = c.Remove(f.ctx, f.address(primary), none)
	require.NoError(f, err)
	f.start(primary, all...) // with its certificate, and a valid token
	require.ErrorContains(f, <-f.nodes[primary].ended, "was removed")
	delete(f.nodes, primary)
	require.Equal(f, []int{512, 512}, f.moved(c)(c.AddShards(f.ctx, 1, none)))
	finish()

	all = slices.Sorted(maps.Keys(f.nodes))
	for _, i := range all {
		f.kill(i)
	}
	f.host = "198.51.100.%d:7002"
	f.useToken("")
	for _, i := range all {
		f.start(i, all...)
	}
	f.useToken(timed)
	f.start(5, 4)
	f.settle(f.manager(all...))
	f.requireKept(5)
}

func TestAPlaintextStoreLeavesLoopbackWithOneRestart(t *testing.T) {
	runFleet(t, config.BackendVR, leaveLoopback)
}

func leaveLoopback(f *fleet) {
	f.host = "127.0.0.1:700%d"
	f.start(1)
	f.put(1)
	token := f.useNewToken()
	f.refused(2, "it does not use TLS", 1)
	require.NoError(f, f.stop(1))

	// A crash before the CA was written has left identities of another CA, and its key.
	lost, err := provision.NewJoinCA(f.directory(1), strings.Repeat("a", 32))
	require.NoError(f, err)
	require.NoError(f, lost.KeepNode(provision.NodeIdentity(f.directory(1)), f.addresses(1)))
	staged := filepath.Join(f.directory(1), ".authority-1")
	require.NoError(f, lost.Write(staged))
	f.host = "192.0.2.%d:7001"
	f.start(1)
	require.NoDirExists(f, staged)
	f.requireKept(1)

	// A crash after a joiner has written the CA has left nothing else.
	require.NoError(f, f.nodes[1].tls.ca.Load().Write(provision.JoinCA(f.directory(2))))
	require.ErrorContains(f, f.launch(2, f.options(2))(), "must be started with --join")
	f.useToken("")
	f.start(2, 1)
	require.Equal(f, f.nodes[1].Cluster, f.nodes[2].Cluster)

	// A member that has lost the CA obtains it again, but only from its own cluster.
	require.NoError(f, f.stop(2))
	require.NoError(f, os.RemoveAll(provision.JoinCA(f.directory(2))))
	f.useToken(token)
	f.start(3)
	f.refused(2, "belongs to cluster "+f.nodes[3].Cluster, 3, 4)
	require.NoError(f, f.stop(3))
	f.start(2, 1)

	// A founder that has lost the CA must not create a second one.
	require.NoError(f, f.stop(1))
	require.NoError(f, os.RemoveAll(provision.JoinCA(f.directory(1))))
	f.useToken("")
	options := f.options(1, 1)
	options.Node.Insecure = true
	require.ErrorContains(f, f.launch(1, options)(), "cluster uses TLS")
	f.useNewToken()
	f.refused(1, "does not have the cluster's CA", 1)
}

func TestAPlaintextClusterRefusesATokenAndKeepsRunning(t *testing.T) {
	testutil.SkipUnlessFull(t)
	runFleet(t, config.BackendVR, refuseATokenInAPlaintextCluster)
}

func refuseATokenInAPlaintextCluster(f *fleet) {
	all := f.found(3)
	f.put(all...)
	f.kill(1)
	f.useNewToken()
	f.refused(1, "it does not use TLS", all...)
	f.refused(1, "other nodes have replicas", 1)
	f.secure, f.identity = nil, ""
	f.start(1, all...)
	f.requireKept(1)
	_, _, err := f.manager(all...).CreateToken(f.ctx, time.Hour)
	require.ErrorContains(f, err, "not started with --token-file")
}

func TestFoundersWaitUntilAllProveTheSameToken(t *testing.T) {
	for name, test := range map[string]struct {
		third  func(f *fleet)
		reason string
	}{
		"another token": {reason: "192.0.2.3:7001: it has a different join token", third: func(f *fleet) {
			f.useNewToken()
			options := f.options(3, 1, 2, 3)
			options.Expect = 3
			f.launch(3, options)
		}},
		"forwarded to the second": {reason: "the founder 192.0.2.2:7001 responds at this address", third: func(f *fleet) {
			listener, err := f.network.Listen(f.address(3))
			require.NoError(f, err)
			f.Cleanup(func() { listener.Close() })
			go func() {
				for in, err := listener.Accept(); err == nil; in, err = listener.Accept() {
					if out, err := f.network.Dial(f.ctx, "", f.address(2)); err == nil {
						go func() { io.Copy(out, in); out.Close() }()
						go func() { io.Copy(in, out); in.Close() }()
					}
				}
			}()
		}},
	} {
		testutil.RunVirtual(t, name, func(t *testing.T) {
			f, reasons := newFleet(t, provision.StoreLayout{}), make(chan string, 100)
			f.useNewToken()
			for i := 1; i <= 2; i++ {
				options := f.options(i, 1, 2, 3)
				if options.Expect = 3; i == 1 {
					options.Waiting = func(reason string) { reasons <- reason }
				}
				f.launch(i, options)
			}
			test.third(f)
			time.Sleep(time.Second)
			last := ""
			for len(reasons) > 0 {
				last = <-reasons
			}
			require.Contains(t, last, test.reason)
			require.Empty(t, f.replicasOn(1))
		})
	}
}

func TestANodeRenewsItsCertificateAndTakesANewCA(t *testing.T) {
	runFleet(t, config.BackendVR, func(f *fleet) {
		f.useNewToken()
		f.start(1)
		f.put(1)
		store := f.nodes[1].Store
		require.NoError(f, f.stop(1))
		store.options.Directory = f.directory(1) // the renewal runs without the node, but needs its directory
		require.NoError(f, store.lockDirectory(f.ctx))
		store.tls.directory = provision.NodeIdentity(store.options.Directory)
		expires := func() time.Time {
			identity, err := certs.Read(store.tls.directory)
			require.NoError(f, err)
			return identity.Expires
		}
		first := expires()
		identity, err := certs.Read(store.tls.directory)
		require.NoError(f, err)
		time.Sleep(time.Until(first) - identity.Lifetime/3 - renewalInterval)
		renewing, cancel := context.WithTimeout(context.Background(), 3*renewalInterval)
		defer cancel()
		require.NoError(f, store.certify(store.tls.ca.Load()))
		require.Equal(f, first, expires())
		store.keepCertified(renewing)
		require.Greater(f, expires().Sub(first), 240*24*time.Hour)

		away := f.detach(1)
		renewing, cancel = context.WithTimeout(context.Background(), renewalInterval)
		defer cancel()
		store.keepCertified(renewing)
		require.NoDirExists(f, f.directory(1), "a missing directory is not created again")
		require.NoError(f, store.directory.close(nil))
		require.NoError(f, os.Rename(away, f.directory(1)))

		time.Sleep(2 * 365 * 24 * time.Hour)
		f.ctx = f.Context()
		f.useToken("")
		f.start(1)
		require.NoError(f, store.tls.ca.Load().Issue(f.identity, certs.Names{Cluster: store.Cluster, User: config.FirstUser}, true))
		f.requireKept(1)

		require.NoError(f, f.stop(1))
		require.NoError(f, os.RemoveAll(provision.JoinCA(f.directory(1))))
		ca, err := certs.NewAuthority(store.Cluster)
		require.NoError(f, err)
		require.NoError(f, ca.Write(provision.JoinCA(f.directory(1))))
		f.start(1)
		require.ErrorContains(f, f.dialError(1), "was not signed by a CA")
		f.identity = filepath.Join(f.root, "admin")
		require.NoError(f, ca.Issue(f.identity, certs.Names{Cluster: store.Cluster, User: config.FirstUser}, false))
		f.requireKept(1)
	})
}

func TestNodesJoinWithCertificatesOfTheOperator(t *testing.T) {
	runFleet(t, config.BackendVR, func(f *fleet) {
		cluster := strings.Repeat("c", 32)
		ca, err := certs.NewAuthority(cluster)
		require.NoError(f, err)
		identity := func(i int) string { return filepath.Join(f.root, fmt.Sprint("identity-", i)) }
		for i := 1; i <= 3; i++ {
			require.NoError(f, ca.KeepNode(identity(i), f.addresses(i)))
		}
		f.identity, f.secure = identity(0), func(i int, options *StoreOptions) { options.Identity = identity(i) }
		require.NoError(f, ca.Issue(f.identity, certs.Names{Cluster: cluster, User: config.FirstUser}, false))
		all := f.found(3)
		require.Equal(f, cluster, f.nodes[3].Cluster)
		f.put(all...)
		require.NoError(f, f.stop(3))
		f.start(3, all...)
		f.requireKept(3)
		require.NoDirExists(f, provision.JoinCA(f.directory(1)))

		other, err := certs.NewAuthority(cluster)
		require.NoError(f, err)
		require.NoError(f, other.KeepNode(identity(4), f.addresses(4)))
		f.refused(4, "was not signed by a CA", 1)
		f.useNewToken()
		f.refused(4, "accepts no join tokens", 1)
		require.NoError(f, f.stop(1))
		f.secure = nil
		f.refused(1, "cluster uses TLS", all...)
	})
}

func TestAClusterOfInitWithTLSIsAdopted(t *testing.T) {
	testutil.SkipUnlessFull(t)
	runFleet(t, config.BackendVR, func(f *fleet) {
		members := []config.Member{{Replica: 1, Address: f.address(1)}}
		layout := &config.Layout{Directory: f.directory(1), TLS: true, Coordinator: members, Shards: []config.ShardLayout{{ID: 1, Replicas: members}}}
		config.SetDefaults(layout)
		created, err := provision.Initialise(layout)
		require.NoError(f, err)
		f.useNewToken()
		require.ErrorContains(f, f.launch(1, f.options(1, 1))(), "has certificates already")

		ca, err := certs.ReadAuthority(created.TLS.Authority)
		require.NoError(f, err)
		f.identity, f.secure = created.TLS.User, func(i int, options *StoreOptions) {
			options.Identity = filepath.Join(created.TLS.Nodes, config.CertificateDirectory(f.address(i)))
			require.NoError(f, ca.KeepNode(options.Identity, f.addresses(i)))
		}
		f.start(1, 1)
		f.put(1)
		f.start(2, 1)
		f.requireKept(2)
	})
}
