package server

import (
	"net"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// A node redirects its former address to itself, until another node has taken that address.
func TestAConnectionIsClosedWhenItsAddressLeadsToAnotherNode(t *testing.T) {
	var redirects redirector
	redirects.set(map[string]string{"reused": "self", "moved": "new"})
	connections := map[string]net.Conn{}
	for _, address := range []string{"reused", "moved", "left", "unchanged"} {
		conn, _ := net.Pipe()
		connections[address] = redirects.track(conn, address, redirects.target(address))
	}
	redirects.set(map[string]string{"moved": "new", "left": "elsewhere"})
	var closed []string
	for address, conn := range connections {
		if conn.SetDeadline(time.Time{}) != nil {
			closed = append(closed, address)
		}
	}
	require.ElementsMatch(t, []string{"reused", "left"}, closed)
}
