package cluster_test

import (
	"context"
	"crypto/sha256"
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/clustertest"
	"github.com/viewline/viewline/internal/admin/operator"
	"github.com/viewline/viewline/internal/node/provision"
	"github.com/viewline/viewline/internal/parts/access/certs"
	"github.com/viewline/viewline/internal/parts/access/grants"
	"github.com/viewline/viewline/internal/parts/route"
	"github.com/viewline/viewline/internal/parts/wire"
	"github.com/viewline/viewline/internal/testing/tempdir"
	"github.com/viewline/viewline/internal/testing/testutil"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
)

// secretOfTests is that of carol's token.
const secretOfTests = "5ec4e7"

// roleUsers are the users of TestRoles.
func roleUsers() []grants.User {
	return []grants.User{
		grants.User{Name: "alice"}.Grant(grants.Grant{Right: grants.Read, Prefix: "a/"}),
		grants.User{Name: "bob"}.Grant(grants.Grant{Right: grants.Write, Prefix: "a/"}),
		grants.User{Name: "carol", Tokens: []grants.Token{{Hash: sha256.Sum256([]byte(secretOfTests))}}}.Grant(grants.Grant{Right: grants.Write, Prefix: "a/"}),
		grants.User{Name: "dora"}.Grant(grants.Grant{Right: grants.Administer}),
	}
}

// changeUsers replaces or adds users, one after the other, over these connections.
func changeUsers(t *testing.T, c *cluster.Cluster, dial []grpc.DialOption, users ...grants.User) {
	t.Helper()
	router, err := route.Open(within(t), route.Options{Coordinators: c.Endpoints(), Dial: dial})
	require.NoError(t, err)
	defer func() { require.NoError(t, router.Close()) }()
	for _, user := range users {
		known, err := router.Do(within(t), route.Call{Request: &pb.Request{Body: &pb.Request_Users{Users: &pb.UsersRequest{}}}, Resend: true})
		require.NoError(t, err)
		change := wire.ChangeUser(&grants.Change{Seen: known.GetUsers().GetVersion(), User: user})
		_, err = router.Do(within(t), route.Call{Request: &pb.Request{Body: &pb.Request_ChangeUser{ChangeUser: change}}})
		require.NoError(t, err)
	}
}

// TestRoles checks the permissions of each kind of user, on every shard and against the nodes directly.
func TestRoles(t *testing.T) { onBackendsInFull(t, testRoles) }

func testRoles(t *testing.T, backend string) {
	directory := tempdir.New(t)
	c := startOn(t, backend, cluster.Options{Directory: directory, Coordinators: 1, Shards: 2, Replicas: 1, TLS: true})
	root := clustertest.Clerk(t, c)
	put(t, root, "a/1", "1")
	put(t, root, "b/1", "1")
	dial := c.DialOptions()
	changeUsers(t, c, dial, roleUsers()...)

	authority, err := certs.ReadAuthority(filepath.Join(directory, "authority"))
	require.NoError(t, err)
	last := tempdir.New(t) // the user added last: a node that knows her knows all users
	require.NoError(t, authority.Issue(last, certs.Names{Cluster: authority.Cluster, User: "dora"}, false))
	awaitReads(t, dialWhenKnown(t, clerk.Options{DialOptions: onNetwork, Coordinators: c.Endpoints(), Identity: last}), "a/1", "b/1")
	foreign := txn.Attempt{ID: txn.TxnID{Clerk: txn.ClerkID{1}, Sequence: 1, Home: 1}, Number: 1, TS: 1 << 40}
	for _, row := range []struct {
		user                         string
		read, write, other, administ bool
	}{
		{"alice", true, false, false, false},
		{"bob", true, true, false, false},
		{"carol", true, true, false, false},
		{"dora", true, true, true, true},
		{"nobody", false, false, false, false},
		{"admin", true, true, true, true},
	} {
		testutil.Step(t, row.user, func(t *testing.T) {
			options := clerk.Options{DialOptions: onNetwork, Coordinators: c.Endpoints(), Identity: tempdir.New(t)}
			if row.user == "carol" { // she has only a token, and the CA's certificate
				trusted, err := os.ReadFile(filepath.Join(directory, "authority", certs.AuthoritiesFile))
				require.NoError(t, err)
				require.NoError(t, os.WriteFile(filepath.Join(options.Identity, certs.AuthoritiesFile), trusted, 0o600))
				options.Token = grants.TokenText("carol", secretOfTests) + "\r\n" // as in a file
			} else {
				require.NoError(t, authority.Issue(options.Identity, certs.Names{Cluster: authority.Cluster, User: row.user}, false))
			}
			connected := dialWhenKnown(t, options)
			try := func(what string, may bool, err error) {
				t.Helper()
				if may {
					require.NoError(t, err, what)
					return
				}
				require.ErrorIs(t, err, clerk.ErrDenied, what)
				require.ErrorContains(t, err, "user "+row.user+" may not", what)
			}
			_, err := connected.Get(within(t), "a/1")
			try("read", row.read, err)
			_, err = connected.Get(within(t), "b/1")
			try("read others", row.other, err)
			try("write", row.write, connected.Put(within(t), "a/1", []byte("2")))
			try("write others", row.other, connected.Put(within(t), "b/1", []byte("2")))
			try("change", row.write, connected.Add(within(t), "a/n", 1))
			try("change others", row.other, connected.Add(within(t), "b/n", 1))
			try("both", row.other, connected.Update(within(t), func(tx *clerk.Txn) error {
				return errors.Join(tx.Put("a/1", []byte("3")), tx.Put("b/1", []byte("3")))
			}))
			if !row.administ {
				_, err = connected.Outcome(within(t), foreign)
				try("end a transaction of others", false, err)
			}
			if row.user != "carol" {
				requireOperator(t, c, options.Identity, row.administ)
			}
		})
	}
	requireValue(t, root, "b/1", "3")
}

// dialWhenKnown connects a clerk whose user the nodes may not know yet.
func dialWhenKnown(t *testing.T, options clerk.Options) *clerk.Clerk {
	t.Helper()
	var connected *clerk.Clerk
	require.NoError(t, operator.Poll(within(t), func() (err error) {
		connected, err = clerk.Dial(within(t), options)
		return err
	}))
	t.Cleanup(func() { require.NoError(t, connected.Close()) })
	return connected
}

// awaitReads waits until a clerk may read keys, which may be absent. The nodes then know its user.
func awaitReads(t *testing.T, c *clerk.Clerk, oids ...string) {
	t.Helper()
	for _, oid := range oids {
		require.NoError(t, operator.Poll(within(t), func() error {
			_, err := c.Get(within(t), oid)
			if errors.Is(err, clerk.ErrNotFound) {
				return nil
			}
			return err
		}))
	}
}

// requireOperator checks the calls that change the cluster.
func requireOperator(t *testing.T, c *cluster.Cluster, identity string, may bool) {
	t.Helper()
	dial, err := provision.DialWith(identity)
	require.NoError(t, err)
	dial = append(dial, onNetwork...)
	for _, replica := range operator.Survey(within(t), c.Groups(), dial...) {
		require.Empty(t, replica.Error, "every known user may read the status")
	}
	_, err = operator.Transfer(within(t), c.Groups()[1], 0, dial...)
	if may {
		require.Error(t, err, "there is no other replica")
		require.NotContains(t, err.Error(), "may not")
		return
	}
	require.ErrorIs(t, err, operator.ErrDenied)
	require.ErrorContains(t, err, "may not choose the primary of a group")
}

// Ten seconds after a grant is revoked, its user can no longer read, and an open watch has ended.
func TestRevokedGrantEndsWatches(t *testing.T) { inVirtualTime(t, testRevokedGrantEndsWatches) }

func testRevokedGrantEndsWatches(t *testing.T) {
	directory := tempdir.New(t)
	c := startCluster(t, cluster.Options{Directory: directory, Coordinators: 1, Shards: 1, Replicas: 1, TLS: true})
	dial := c.DialOptions()
	alice := roleUsers()[0]
	changeUsers(t, c, dial, alice)
	authority, err := certs.ReadAuthority(filepath.Join(directory, "authority"))
	require.NoError(t, err)
	identity := tempdir.New(t)
	require.NoError(t, authority.Issue(identity, certs.Names{Cluster: authority.Cluster, User: "alice"}, false))
	connected := dialWhenKnown(t, clerk.Options{DialOptions: onNetwork, Coordinators: c.Endpoints(), Identity: identity})
	awaitReads(t, connected, "a/1")
	ended := make(chan error, 1)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	go func() {
		for _, err := range connected.Watch(ctx, 0, clerk.WatchOptions{}, clerk.Prefix("a/")) {
			if err != nil {
				ended <- err
				return
			}
		}
	}()
	changeUsers(t, c, dial, grants.User{Name: "alice"})
	answered := time.Now()
	require.ErrorIs(t, <-ended, clerk.ErrDenied)
	require.Less(t, time.Since(answered), grants.ValidMillis*time.Millisecond)
	_, err = connected.Get(within(t), "a/1")
	require.ErrorIs(t, err, clerk.ErrDenied)
}
