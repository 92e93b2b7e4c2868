package replicationtest

import (
	"net"
	"path/filepath"
	"strconv"

	"github.com/stretchr/testify/require"
)

// newProcesses makes and starts a group whose replicas are separate processes, connected over loopback.
func newProcesses(t T, b Backend, n int, options Options) *group {
	t.Helper()
	g := makeGroup(t, b, n, options)
	listeners, addresses := make([]*net.TCPListener, n), map[uint32]string{}
	for i := range n {
		// The listener belongs to this process for the whole test, and is passed to each process of the replica, so
		// that no other program can take the port in between.
		listener, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
		require.NoError(t, err)
		t.Cleanup(func() { require.NoError(t, listener.Close()) })
		listeners[i], addresses[uint32(g.id(i))] = listener, listener.Addr().String()
	}
	logs := t.TempDir()
	g.launch = func(i int, o Options) (instance, error) {
		log := filepath.Join(logs, strconv.Itoa(i))
		process, err := launchProcess(childConfig{b.Name, g.directories[i], o, addresses}, listeners[i], log, t.Errorf)
		if err != nil {
			return instance{}, err
		}
		return instance{replica: process, machine: process, crash: process.crash}, nil
	}
	g.startAll()
	return g
}

// pause pauses the replicas' processes.
func (g *group) pause(replicas ...int) {
	g.t.Helper()
	for _, i := range replicas {
		require.NoError(g.t, g.replicas[i].(*remote).pause())
	}
}

// resume resumes the replicas' processes.
func (g *group) resume(replicas ...int) {
	g.t.Helper()
	for _, i := range replicas {
		require.NoError(g.t, g.replicas[i].(*remote).resume())
	}
}
