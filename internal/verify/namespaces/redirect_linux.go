package namespaces

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"syscall"

	"github.com/google/nftables"
	"github.com/google/nftables/binaryutil"
	"github.com/google/nftables/expr"
	"github.com/vishvananda/netns"
)

// mark is set on every packet of a connection made by Host.Dial, which excludes it from redirection.
const mark = 1

// The position of the destination address in an IPv4 header.
const (
	receiverOffset = 16
	receiverBytes  = 4
)

// redirects holds the rules that redirect new connections from one namespace to local ports, by destination address.
type redirects struct {
	netlink *nftables.Conn
	table   *nftables.Table
	chain   *nftables.Chain
	ports   map[string]uint16 // by address
}

func newRedirects(namespace netns.NsHandle) (*redirects, error) {
	connection, err := nftables.New(nftables.WithNetNSFd(int(namespace)))
	if err != nil {
		return nil, fmt.Errorf("redirects: %w", err)
	}
	t := &redirects{netlink: connection, ports: map[string]uint16{}}
	t.table = connection.AddTable(&nftables.Table{Family: nftables.TableFamilyIPv4, Name: "redirects"})
	t.chain = connection.AddChain(&nftables.Chain{
		Name: "out", Table: t.table, Type: nftables.ChainTypeNAT, Hooknum: nftables.ChainHookOutput, Priority: nftables.ChainPriorityNATDest,
	})
	if err := connection.Flush(); err != nil {
		return nil, fmt.Errorf("redirects: %w", err)
	}
	return t, nil
}

// set redirects the connections to an address to a port; 0 removes the redirection. All rules are replaced
// atomically.
func (r *redirects) set(address string, port uint16) error {
	if r.ports[address] == port {
		return nil
	}
	r.ports[address] = port
	if port == 0 {
		delete(r.ports, address)
	}
	r.netlink.FlushChain(r.chain)
	for _, address := range slices.Sorted(maps.Keys(r.ports)) {
		r.netlink.AddRule(&nftables.Rule{Table: r.table, Chain: r.chain, Exprs: rule(address, r.ports[address])})
	}
	return r.netlink.Flush()
}

// rule matches TCP packets to an address without the mark.
func rule(address string, port uint16) []expr.Any {
	return []expr.Any{
		&expr.Meta{Key: expr.MetaKeyL4PROTO, Register: 1},
		&expr.Cmp{Op: expr.CmpOpEq, Register: 1, Data: []byte{syscall.IPPROTO_TCP}},
		&expr.Payload{DestRegister: 1, Base: expr.PayloadBaseNetworkHeader, Offset: receiverOffset, Len: receiverBytes},
		&expr.Cmp{Op: expr.CmpOpEq, Register: 1, Data: net.ParseIP(address).To4()},
		&expr.Meta{Key: expr.MetaKeyMARK, Register: 1},
		&expr.Cmp{Op: expr.CmpOpNeq, Register: 1, Data: binaryutil.NativeEndian.PutUint32(mark)},
		&expr.Immediate{Register: 1, Data: binaryutil.BigEndian.PutUint16(port)},
		&expr.Redir{RegisterProtoMin: 1},
	}
}

// Redirect redirects new connections from one host to another to a port on the first host's loopback; 0 removes the
// redirection. Host.Dial still reaches the other host.
func (n *Network) Redirect(from, to *Host, port uint16) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	if err := from.redirects.set(to.address, port); err != nil {
		return fmt.Errorf("namespaces: redirect from %s to %s: %w", from.address, to.address, err)
	}
	return nil
}

// Dial connects from this host, ignoring all redirections.
func (h *Host) Dial(ctx context.Context, address string) (connection net.Conn, err error) {
	dialer := net.Dialer{Control: func(_, _ string, raw syscall.RawConn) error {
		var marking error
		err := raw.Control(func(socket uintptr) {
			marking = syscall.SetsockoptInt(int(socket), syscall.SOL_SOCKET, syscall.SO_MARK, mark)
		})
		return errors.Join(err, marking)
	}}
	err = h.Do(func() (err error) {
		connection, err = dialer.DialContext(ctx, "tcp", address)
		return err
	})
	return connection, err
}
