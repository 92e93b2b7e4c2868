package route_test

import (
	"context"
	"encoding/hex"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	"github.com/viewline/viewline/internal/parts/access/certs"
	"github.com/viewline/viewline/internal/parts/route"
	"github.com/viewline/viewline/internal/testing/tempdir"
	"github.com/viewline/viewline/internal/testing/testutil"
	pb "github.com/viewline/viewline/proto/viewline/v1"
)

// tlsWorld is a world whose clusters share the CA of theCluster.
type tlsWorld struct {
	*world
	authority *certs.Authority
}

func newTLSWorld(t *testing.T) tlsWorld {
	authority, err := certs.NewAuthority(hex.EncodeToString(theCluster[:]))
	require.NoError(t, err)
	return tlsWorld{newWorld(t), authority}
}

// identity has only ca.crt if cluster is zero.
func (w tlsWorld) identity(cluster [16]byte, names certs.Names) *certs.Source {
	directory := tempdir.New(w.t)
	names.Cluster = hex.EncodeToString(cluster[:])
	require.NoError(w.t, w.authority.Issue(directory, names, false))
	if cluster == [16]byte{} {
		require.NoError(w.t, os.Remove(filepath.Join(directory, certs.CertificateFile)))
		require.NoError(w.t, os.Remove(filepath.Join(directory, certs.KeyFile)))
	}
	source, err := certs.Open(directory, nil)
	require.NoError(w.t, err)
	return source
}

// backupAt starts the coordinator's backup c2 at an address that is not in its certificate.
func (w tlsWorld) backupAt(address string) *fakeNode {
	source := w.identity(theCluster, certs.Names{Addresses: []string{"c2:7001"}})
	n := w.node(address, echo, grpc.Creds(source.Server(certs.ServerOptions{Cluster: theCluster})))
	n.tell(&pb.WatchMapResponse{Map: theMap(1), CoordinatorPrimary: "c1"})
	return n
}

func (w tlsWorld) open(address string, certified [16]byte, options certs.ClientOptions) (*route.Router, error) {
	dial := append(w.dialOptions(), w.identity(certified, certs.Names{User: "ann"}).DialOption(options))
	return route.Open(w.t.Context(),
		route.Options{Coordinators: []string{address}, Dial: dial, RefusedTimeout: time.Millisecond})
}

func TestAnAliasNeedsAClientThatKnowsItsCluster(t *testing.T) {
	other := [16]byte{9}
	for name, c := range map[string]struct {
		certified, expected [16]byte
		refusal             string
	}{
		"certificate":             {certified: theCluster},
		"id":                      {expected: theCluster},
		"certificate for another": {certified: other, refusal: certs.ErrPeerCluster.Error()},
		"id of another":           {expected: other, refusal: certs.ErrPeerCluster.Error()},
		"only the CA":             {refusal: certs.ErrPeerAlias.Error() + "; use c2:7001"},
	} {
		testutil.RunVirtual(t, name, func(t *testing.T) {
			w := newTLSWorld(t)
			n := w.backupAt("service")
			r, err := w.open("service", c.certified, certs.ClientOptions{Cluster: c.expected})
			if c.refusal == "" {
				require.NoError(t, err)
				require.NoError(t, r.Close())
				return
			}
			require.ErrorContains(t, err, c.refusal)
			require.Zero(t, n.watches, "a call would carry the user's token")
		})
	}
}

func TestAnAddressInTheMapIsNoAlias(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTLSWorld(t)
		wrong := w.backupAt("c1")
		r, err := w.open("c1", theCluster, certs.ClientOptions{})
		require.NoError(t, err)
		defer r.Close()
		wrong.tell(&pb.WatchMapResponse{Map: theMap(2), CoordinatorPrimary: "c1"})
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, err = r.Do(ctx, route.Call{Group: route.CoordinatorGroup, Request: read("k").Request})
		require.Error(t, err)
		require.Empty(t, wrong.requests())
		require.EqualValues(t, 1, r.Map().Version, "the subscription has left the node")
		require.Equal(t, 1, wrong.watches)
	})
}
