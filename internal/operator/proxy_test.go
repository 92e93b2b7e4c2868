package operator

import (
	"net"
	"testing"

	"github.com/stretchr/testify/require"

	pb "github.com/viewline/viewline/proto/viewline/v1"
)

// TestSurveyIgnoresProxy: many companies set HTTPS_PROXY for web traffic. The nodes must still be asked
// directly: the proxy could not reach them, and a healthy cluster would appear to be down.
func TestSurveyIgnoresProxy(t *testing.T) {
	proxy, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	require.NoError(t, proxy.Close()) // connections to it are refused
	t.Setenv("HTTPS_PROXY", "http://"+proxy.Addr().String())
	t.Setenv("NO_PROXY", "")
	t.Setenv("no_proxy", "")
	_, port, err := net.SplitHostPort(serve(t, &pb.ReplicaStatus{Group: 1, Replica: 1, Role: "primary"}))
	require.NoError(t, err)
	// Proxies are never used for loopback addresses. This address also belongs to the local machine, but is not one
	// of those.
	found := Survey(t.Context(), []Group{{ID: 1, Members: []Member{{Replica: 1, Address: "0.0.0.0:" + port}}}})
	require.Empty(t, found[0].Error)
	require.Equal(t, "primary", found[0].Role)
}
