package admincmd

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/clustertest"
	"github.com/viewline/viewline/cmd/viewline/internal/cli"
	"github.com/viewline/viewline/internal/admin/operator"
	"github.com/viewline/viewline/internal/parts/access/grants"
	"github.com/viewline/viewline/internal/parts/route"
	"github.com/viewline/viewline/internal/parts/wire"
	pb "github.com/viewline/viewline/proto/viewline/v1"
)

// withTokens runs a test on a cluster with a user "job" that may write under job/. issue creates a token as `viewline
// user token job` does.
func withTokens(t *testing.T, test func(t *testing.T, c *cluster.Cluster, issue func(ttl time.Duration) (string, error))) {
	clustertest.Run(t, cluster.Options{Coordinators: 1, Shards: 1, Replicas: 1, TLS: true}, func(t *testing.T, c *cluster.Cluster) {
		router, err := route.Open(t.Context(), route.Options{Coordinators: c.Endpoints(), Dial: c.DialOptions()})
		require.NoError(t, err)
		defer router.Close()
		table := &userClient{router: router}
		_, err = table.update(t.Context(), "job", func(*grants.User) (*grants.User, error) {
			return &grants.User{Name: "job", Grants: []grants.Grant{{Right: grants.Write, Prefix: "job/"}}}, nil
		})
		require.NoError(t, err)
		test(t, c, func(ttl time.Duration) (string, error) {
			var out strings.Builder
			err := (&app{&cli.App{Streams: cli.Streams{Out: &out}}}).newToken(t.Context(), table, "job", ttl)
			return strings.TrimSpace(out.String()), err
		})
	})
}

func TestExpiredTokensDoNotCountTowardsTheLimit(t *testing.T) {
	withTokens(t, func(t *testing.T, _ *cluster.Cluster, issue func(time.Duration) (string, error)) {
		requireCapacity := func(tokens int) {
			for range tokens {
				_, err := issue(2 * time.Second)
				require.NoError(t, err)
			}
			_, err := issue(time.Second)
			require.ErrorContains(t, err, "17 tokens")
		}
		for _, ttl := range []time.Duration{0, time.Hour} {
			_, err := issue(ttl)
			require.NoError(t, err)
		}
		requireCapacity(grants.TokensMax - 2)
		time.Sleep(3 * time.Second)
		requireCapacity(grants.TokensMax - 2)
	})
}

func TestBadCredentialsDifferFromAMissingGrant(t *testing.T) {
	withTokens(t, func(t *testing.T, c *cluster.Cluster, issue func(time.Duration) (string, error)) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		token, err := issue(10 * time.Second)
		require.NoError(t, err)
		time.Sleep(time.Second)
		options := c.ClerkOptions()
		options.Token = grants.TokenText("job", "unknown")
		_, err = clerk.Dial(ctx, options)
		require.ErrorIs(t, err, clerk.ErrUnauthenticated)
		require.ErrorIs(t, err, clerk.ErrDenied)

		options.Token = token
		job, err := clerk.Dial(ctx, options)
		require.NoError(t, err)
		defer job.Close()
		require.NoError(t, job.Put(ctx, "job/1", nil))
		overdraw := func(key string) error {
			return job.Update(ctx, func(tx *clerk.Txn) error { return tx.AddBounded(key, -1, 0, 10) })
		}
		require.ErrorIs(t, overdraw("job/2"), clerk.ErrBounds, "a grant to write includes the read behind this error")
		watch := func(key string) error {
			for _, err := range job.Watch(ctx, 0, clerk.WatchOptions{}, clerk.Key(key)) {
				return err
			}
			return nil
		}
		use := func(key string) map[string]error {
			_, get := job.Get(ctx, key)
			_, latest := job.GetLatest(ctx, key)
			return map[string]error{
				"Get": get, "GetLatest": latest, "Put": job.Put(ctx, key, nil), "CompareAndSet": job.CompareAndSet(ctx, key, nil, []byte("v")), "Watch": watch(key),
				"AddBounded": overdraw(key),
			}
		}
		for call, err := range use("other") {
			require.ErrorIs(t, err, clerk.ErrDenied, call)
			require.NotErrorIs(t, err, clerk.ErrUnauthenticated, call)
		}

		running := watch("job/1") // until the token expires
		failures := use("job/1")
		failures["a running watch"] = running
		for call, err := range failures {
			require.ErrorIs(t, err, clerk.ErrUnauthenticated, call)
			require.ErrorIs(t, err, clerk.ErrDenied, call)
		}
	})
}

// lossyCoordinator applies every change, but loses the response to the first one.
type lossyCoordinator struct {
	table *grants.Table
	lost  bool
}

func (c *lossyCoordinator) Do(_ context.Context, call route.Call) (*pb.Response, error) {
	request := call.Request.GetChangeUser()
	if request == nil {
		return &pb.Response{Body: &pb.Response_Users{Users: wire.Users(c.table)}}, nil
	}
	change, err := wire.ParseChangeUser(request)
	if err == nil {
		c.table, err = c.table.Change(change)
	}
	if err == nil && !c.lost {
		c.lost, err = true, route.ErrOutcomeUnknown
	}
	return &pb.Response{}, err
}

// The retry must recognize the applied change, even if it leaves the user without grants.
func TestUpdateSucceedsWhenItsResponseIsLost(t *testing.T) {
	grant := grants.Grant{Right: grants.Read}
	table, err := grants.NewTable(1, []grants.User{grants.User{Name: "ann"}.Grant(grant)})
	require.NoError(t, err)
	coordinator := &lossyCoordinator{table: table}
	_, err = (&userClient{router: coordinator}).update(t.Context(), "ann", func(user *grants.User) (*grants.User, error) {
		require.Contains(t, user.Grants, grant, "the change was computed twice")
		changed := user.Revoke(grant)
		return &changed, nil
	})
	require.NoError(t, err)
	require.EqualValues(t, 2, coordinator.table.Version())
}

// A coordinator of 1.5.0, like lossyCoordinator, does not say which version is in force.
func TestWithoutConfirmationAChangeWaitsForAllCopiesToExpire(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		users, began := &userClient{router: &lossyCoordinator{}}, time.Now()
		_, err := users.update(t.Context(), "ann", func(*grants.User) (*grants.User, error) {
			return &grants.User{Name: "ann"}, nil
		})
		require.NoError(t, err)
		interrupted, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		require.Error(t, users.awaitInForce(interrupted))
		require.NoError(t, users.awaitInForce(t.Context()))
		require.Equal(t, grants.ExpiredMillis*time.Millisecond, time.Since(began))
	})
}

func TestGrantsOfAnAdministratorsTokensNeedNewNodes(t *testing.T) {
	read := grants.Grant{Right: grants.Read}
	plain := grants.User{Name: "admin"}.Grant(read)
	withToken := plain.AddToken(grants.Token{}, 0)
	administering := withToken.Grant(grants.Grant{Right: grants.Administer})
	for name, row := range map[string]struct {
		before, after *grants.User
		refused       bool
	}{
		"a new token":               {&plain, &withToken, true},
		"a revoked grant":           {&withToken, new(withToken.Revoke(read)), true},
		"a revoked token":           {&withToken, &plain, false},
		"a removed user":            {&withToken, nil, false},
		"a user without tokens":     {&plain, new(plain.Revoke(read)), false},
		"a user who may administer": {&administering, new(administering.Revoke(read)), false},
	} {
		err := checkTokensObeyGrants(row.before, row.after, []operator.Replica{{Version: "1.5.0+d50b9eba"}})
		require.Equal(t, row.refused, errors.Is(err, clerk.ErrUpgrade), name)
		require.NoError(t, checkTokensObeyGrants(row.before, row.after, []operator.Replica{{Version: "1.6.0"}}), name)
	}
}
