package bench

import "net"

// unboundNetwork numbers addresses without opening their ports. Validation uses it, because a real port stays reserved
// for minutes, and a sweep validates each of its settings.
type unboundNetwork struct{ lastPort int }

// Listen returns a listener with the next port.
func (n *unboundNetwork) Listen(string) (net.Listener, error) {
	n.lastPort++
	return unboundListener{port: n.lastPort}, nil
}

// unboundListener has an address, and accepts nothing.
type unboundListener struct{ port int }

func (l unboundListener) Addr() net.Addr {
	return &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: l.port}
}

func (unboundListener) Accept() (net.Conn, error) { return nil, net.ErrClosed }

func (unboundListener) Close() error { return nil }
