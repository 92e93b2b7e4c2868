//go:build e2e

package chaos

import (
	"io"
	"net"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/internal/testing/blocker"
	"github.com/viewline/viewline/internal/verify/faultproxy"
	"github.com/viewline/viewline/internal/verify/process"
)

func TestMain(m *testing.M) {
	blocker.Main()
	goleak.VerifyTestMain(m)
}

const shortWait = 300 * time.Millisecond

// netOf returns a network with nodes 1 and 2 of shard 1, which echo what they receive.
func netOf(t *testing.T, partitions string) *network {
	t.Helper()
	layout, err := cluster.LocalLayout(t.TempDir(), 1, 1, 2)
	require.NoError(t, err)
	n, reason, err := openNetwork(partitions, layout, 1)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, n.close()) })
	if reason != "" {
		t.Skip(reason)
	}
	echo(t, n, node(1))
	echo(t, n, node(2))
	return n
}

// echo makes a node return what it receives.
func echo(t *testing.T, n *network, node process.Node) {
	t.Helper()
	var listener net.Listener
	require.NoError(t, inside(n.host(node), func() (err error) {
		listener, err = net.Listen("tcp", n.address[node])
		return err
	}))
	done := make(chan struct{})
	go func() {
		defer close(done)
		for {
			c, err := listener.Accept()
			if err != nil {
				return
			}
			go func() {
				defer func() { _ = c.Close() }()
				_, _ = io.Copy(c, c)
			}()
		}
	}()
	t.Cleanup(func() {
		require.NoError(t, listener.Close())
		<-done
	})
}

// echoes reports whether a link transmits a byte in both directions within a time, on a new connection.
func echoes(t *testing.T, n *network, l link, within time.Duration) bool {
	t.Helper()
	var c net.Conn
	err := inside(n.host(l.from), func() (err error) {
		c, err = net.Dial("tcp", n.via[l])
		return err
	})
	if err != nil {
		return false // a cut link may reset the connection immediately
	}
	defer func() { _ = c.Close() }()
	if _, err := c.Write([]byte("x")); err != nil {
		return false
	}
	_ = c.SetReadDeadline(time.Now().Add(within))
	read, _ := c.Read(make([]byte, 1))
	return read == 1
}

func TestLinksArePartitionedAndHealed(t *testing.T) {
	there, back := link{node(1), node(2)}, link{node(2), node(1)}
	for _, partitions := range []string{PartitionsProxy, PartitionsNamespaces} {
		t.Run(partitions, func(t *testing.T) {
			n := netOf(t, partitions)
			require.True(t, echoes(t, n, there, testTimeout) && echoes(t, n, back, testTimeout))
			require.NoError(t, n.drop(there))
			require.False(t, echoes(t, n, there, shortWait), "requests are dropped")
			require.False(t, echoes(t, n, back, shortWait), "responses are dropped too")
			h, err := n.effects()
			require.NoError(t, err)
			dropped, _ := h.dropped()
			require.Positive(t, dropped)
			require.NoError(t, n.heal())
			require.True(t, echoes(t, n, there, testTimeout) && echoes(t, n, back, testTimeout))
			h, err = n.effects()
			require.NoError(t, err)
			require.Zero(t, h, "heal resets the counts")

			n.set(there, faultproxy.Conditions{Cut: true})
			require.False(t, echoes(t, n, there, shortWait))
			require.True(t, echoes(t, n, back, testTimeout))
			require.NoError(t, n.heal())
			require.True(t, echoes(t, n, there, testTimeout))
		})
	}
}

func TestNodesAreStartedWithTheirLinks(t *testing.T) {
	n := netOf(t, PartitionsProxy)
	command := exec.Command("true", "shardserver")
	require.NoError(t, n.launch(node(1), command))
	require.NoError(t, command.Wait())
	require.Equal(t, "true shardserver --peer 2="+n.via[link{node(1), node(2)}], strings.Join(command.Args, " "))
	require.Empty(t, n.dialOptions())
	coordinator := process.Node{Replica: 1}
	require.Equal(t, []link{
		{node(1), node(2)}, {node(2), node(1)}, {remote(), coordinator}, {remote(), node(1)}, {remote(), node(2)},
	}, n.all(), "groups have no links between them")

	off := netOf(t, PartitionsOff)
	command = exec.Command("true")
	require.NoError(t, off.launch(node(1), command))
	require.NoError(t, command.Wait())
	require.Equal(t, []string{"true"}, command.Args)
}

// A new node gets the same links as the others. When it leaves, its links are removed and their counts are kept.
func TestNodesJoinAndLeave(t *testing.T) {
	n := netOf(t, PartitionsNamespaces)
	links := n.all()
	require.Len(t, links, 3*2+3)
	added := node(3)
	address, err := n.join(added, "")
	require.NoError(t, err)
	echo(t, n, added)
	for _, l := range []link{{node(1), added}, {added, node(2)}, {added, process.Node{Replica: 1}}, {remote(), added}} {
		require.Contains(t, n.all(), l)
	}
	require.True(t, echoes(t, n, link{added, node(1)}, testTimeout) && echoes(t, n, link{remote(), added}, testTimeout))
	require.NoError(t, n.drop(link{node(1), added}))
	require.False(t, echoes(t, n, link{node(1), added}, shortWait))
	require.NoError(t, n.heal())
	n.set(link{node(1), added}, faultproxy.Conditions{Cut: true})
	require.False(t, echoes(t, n, link{node(1), added}, shortWait))
	require.NoError(t, n.leave(added))
	h, err := n.effects()
	require.NoError(t, err)
	require.Positive(t, h.broken)
	require.Equal(t, links, n.all())
	_, err = n.join(node(4), "")
	require.NoError(t, err)
	require.NotEqual(t, address, n.address[node(4)])
}

// Without namespaces, only the remote clerks have a proxy to a new replica.
func TestNewReplicaWithoutNamespaces(t *testing.T) {
	n := netOf(t, PartitionsProxy)
	before := len(n.all())
	address, err := n.join(node(3), "127.0.0.1:9")
	require.NoError(t, err)
	require.Equal(t, "127.0.0.1:9", address)
	require.Len(t, n.all(), before+1)
	require.NotEqual(t, address, n.remoteAddress(address))
	require.NoError(t, n.drop(link{node(1), node(3)}))
	require.Empty(t, n.peers(node(3)))
}

// Connections between nodes pass through the proxies, although the nodes are not configured to use them.
func TestConnectionsAreRedirectedToProxies(t *testing.T) {
	n := netOf(t, PartitionsNamespaces)
	var c net.Conn
	require.NoError(t, inside(n.host(node(1)), func() (err error) {
		c, err = net.DialTimeout("tcp", n.address[node(2)], testTimeout)
		return err
	}))
	defer func() { require.NoError(t, c.Close()) }()
	_, err := c.Write([]byte("x"))
	require.NoError(t, err)
	require.NoError(t, c.SetReadDeadline(time.Now().Add(testTimeout)))
	_, err = c.Read(make([]byte, 1))
	require.NoError(t, err)
	require.EqualValues(t, 1, n.links[link{node(1), node(2)}].Counts().Connections)
	require.Zero(t, n.links[link{node(2), node(1)}].Counts().Connections)
}

func TestBetween(t *testing.T) {
	require.Equal(t, []link{{node(1), node(2)}, {node(1), node(3)}}, between([]process.Node{node(1)}, []process.Node{node(2), node(3)}, false))
	require.Equal(t, []link{{node(1), node(2)}, {node(2), node(1)}}, between([]process.Node{node(1)}, []process.Node{node(2), node(1)}, true))
}
