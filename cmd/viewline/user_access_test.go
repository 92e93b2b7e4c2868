package main

import (
	"context"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/clustertest"
	"github.com/viewline/viewline/cmd/viewline/internal/cli"
	"github.com/viewline/viewline/cmd/viewline/internal/gateway"
)

// securedCluster is a cluster with TLS, and a user bob who has a token and may write all keys.
type securedCluster struct {
	*cluster.Cluster
	t     *testing.T
	token string
	bob   *clerk.Clerk
}

func startSecured(t *testing.T, backend string) *securedCluster {
	options := cluster.Options{Backend: backend, Coordinators: 3, Shards: 1, Replicas: 3, TLS: true}
	c := &securedCluster{Cluster: startCluster(t, options), t: t}
	began := time.Now()
	c.must("add", "bob", "write:")
	c.token = strings.TrimSpace(c.must("token", "bob").out)
	require.Less(t, time.Since(began), time.Second, "the commands do not wait for the nodes' next poll")
	asBob := c.ClerkOptions()
	asBob.Token = c.token
	c.bob = clustertest.ClerkWith(t, c.Cluster, asBob)
	require.NoError(t, c.bob.Put(t.Context(), "probe", nil), "a new token works at once")
	return c
}

func (c *securedCluster) user(words ...string) result {
	global := []string{"--coordinators", strings.Join(c.Endpoints(), ","), "--identity", c.Identity(), "user"}
	return execute(c.t, "", append(global, words...)...)
}

func (c *securedCluster) must(words ...string) result {
	got := c.user(words...)
	require.Zero(c.t, got.code, got.err)
	return got
}

// throughGateway returns the status of a request of bob for a key.
func (c *securedCluster) throughGateway(g *gateway.Gateway, method, key string) int {
	request := httptest.NewRequestWithContext(c.t.Context(), method, "http://localhost/v1/keys/"+key, nil)
	request.Header.Set("Authorization", "Bearer "+c.token)
	response := httptest.NewRecorder()
	g.ServeHTTP(response, request)
	return response.Code
}

// requireAccessEnds runs a command that removes bob's access, and returns how long it took.
func (c *securedCluster) requireAccessEnds(command ...string) time.Duration {
	t, root := c.t, clustertest.Clerk(c.t, c.Cluster)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	watched := make(chan error, 1)
	go func() {
		for event, err := range c.bob.Watch(ctx, 0, clerk.WatchOptions{}, clerk.Key("password")) {
			if err != nil || event.OID != "" {
				watched <- err
				return
			}
		}
	}()
	time.Sleep(100 * time.Millisecond)

	began := time.Now()
	c.must(command...)
	took := time.Since(began)
	require.NoError(t, root.Put(ctx, "password", []byte("new")))
	_, err := c.bob.Get(ctx, "password")
	require.ErrorIs(t, err, clerk.ErrDenied)
	require.ErrorIs(t, c.bob.Put(ctx, "probe", nil), clerk.ErrDenied)
	require.ErrorIs(t, <-watched, clerk.ErrDenied)
	return took
}

func TestAccessEndsWhenTheCommandReturns(t *testing.T) {
	cases := map[string]func(t *testing.T, c *securedCluster){
		"remove": func(t *testing.T, c *securedCluster) {
			require.Less(t, c.requireAccessEnds("remove", "bob"), time.Second)
		},
		"remove with a gateway": func(t *testing.T, c *securedCluster) {
			g := gateway.New(gateway.Options{Clerk: c.ClerkOptions()})
			defer g.Close()
			require.Equal(t, http.StatusOK, c.throughGateway(g, http.MethodGet, "probe"), "it now has a clerk for bob")
			c.must("remove", "bob")
			require.Equal(t, http.StatusUnauthorized, c.throughGateway(g, http.MethodGet, "probe"))
			require.Equal(t, http.StatusUnauthorized, c.throughGateway(g, http.MethodPut, "probe"))
		},
		"revoke": func(t *testing.T, c *securedCluster) {
			require.Less(t, c.requireAccessEnds("revoke", "bob", "write:"), time.Second)
		},
		"token": func(t *testing.T, c *securedCluster) {
			id := strings.Fields(c.must("show", "bob").out)[3]
			require.Less(t, c.requireAccessEnds("token", "bob", "--revoke", id), time.Second)
		},
		"a node is unreachable": func(t *testing.T, c *securedCluster) {
			primary, err := c.Primary(t.Context(), 1)
			require.NoError(t, err)
			require.NoError(t, c.Kill(1, primary%3+1))
			require.InDelta(t, 9, c.requireAccessEnds("remove", "bob").Seconds(), 2.5, "until its copy has expired")
		},
		"the coordinator fails over": func(t *testing.T, c *securedCluster) {
			_, err := c.Transfer(t.Context(), 0, 0)
			require.NoError(t, err)
			require.InDelta(t, 9, c.requireAccessEnds("remove", "bob").Seconds(), 2.5, "for the copies of its predecessor")
		},
		"an administrator removes itself": func(t *testing.T, c *securedCluster) {
			c.must("grant", "bob", "administer")
			require.Less(t, c.requireAccessEnds("remove", "bob", "--token", c.token), 11*time.Second)
		},
		"a token of admin": func(t *testing.T, c *securedCluster) {
			require.Contains(t, c.must("add", "admin", "read:public/").err, "certificates of admin have full access")
			got := c.user("list", "--token", strings.TrimSpace(c.must("token", "admin").out))
			require.Equal(t, cli.ExitRefused, got.code, got.err)
		},
	}
	for _, backend := range []string{"vr", "raft"} {
		for name, test := range cases {
			t.Run(backend+"/"+name, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) { test(t, startSecured(t, backend)) })
			})
		}
	}
}
