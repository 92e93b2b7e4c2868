package chaos

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os/exec"
	"slices"
	"strings"

	"google.golang.org/grpc"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster/process"
	"github.com/viewline/viewline/internal/testkit/faultproxy"
	"github.com/viewline/viewline/internal/testkit/namespaces"
)

// hasProxy reports whether a link can have a proxy. Without namespaces, a process must be configured to use the
// proxy. That is possible only for links to the members in a node's file, and for clerks.
func (n *network) hasProxy(l link) bool {
	switch n.partitions {
	case PartitionsNamespaces:
		return l.from != l.to
	case PartitionsProxy:
		named := slices.Contains(n.initial, l.from) && slices.Contains(n.initial, l.to)
		return l.from == remote() || named && l.from.Group == l.to.Group && l.from != l.to
	default:
		return false
	}
}

// addProxy creates a link's proxy and redirects the link's connections to it. n.mu must be held.
func (n *network) addProxy(l link) error {
	var listener net.Listener
	from, address := n.hosts[l.from], n.address[l.to]
	err := inside(from, func() (err error) {
		listener, err = net.Listen("tcp", "127.0.0.1:0")
		return err
	})
	if err != nil {
		return fmt.Errorf("chaos: link: %w", err)
	}
	n.proxiesCreated++
	proxy, err := faultproxy.Start(faultproxy.Options{Listener: listener, Seed: n.seed + n.proxiesCreated, Dial: func(ctx context.Context) (net.Conn, error) {
		limited, cancel := context.WithTimeout(ctx, linkDialTimeout)
		defer cancel()
		if from != nil {
			return from.Dial(limited, address)
		}
		return (&net.Dialer{}).DialContext(limited, "tcp", address)
	}})
	if err != nil {
		return errors.Join(err, listener.Close())
	}
	n.links[l], n.via[l] = proxy, listener.Addr().String()
	if from == nil {
		return nil
	}
	return n.namespaces.Redirect(from, n.hosts[l.to], uint16(listener.Addr().(*net.TCPAddr).Port))
}

// inside calls a function in a host's namespace, or here if there is none.
func inside(host *namespaces.Host, do func() error) error {
	if host != nil {
		return host.Do(do)
	}
	return do()
}

func (n *network) host(node process.Node) *namespaces.Host {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.hosts[node]
}

// outside calls a function outside all partitions.
func (n *network) outside(do func() error) error {
	if n.namespaces != nil {
		return n.namespaces.Do(do)
	}
	return do()
}

func (n *network) addressOf(node process.Node) string {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.address[node]
}

// peersOf returns the other nodes of a node's group, including those that are not members.
func (n *network) peersOf(node process.Node) []process.Node {
	n.mu.Lock()
	defer n.mu.Unlock()
	return slices.DeleteFunc(n.nodes(), func(other process.Node) bool { return other.Group != node.Group || other == node })
}

// launch starts a node's command in the node's namespace, with its links.
func (n *network) launch(node process.Node, command *exec.Cmd) error {
	host := n.host(node)
	if host != nil {
		command.Args = append(command.Args, "--insecure") // the network is isolated
	} else if peers := n.peers(node); len(peers) > 0 {
		command.Args = append(command.Args, "--peer", strings.Join(peers, ","))
	}
	return inside(host, command.Start)
}

// peers returns the addresses at which a node finds its links.
func (n *network) peers(node process.Node) (peers []string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, to := range n.nodes() {
		if via := n.via[link{node, to}]; via != "" {
			peers = append(peers, fmt.Sprintf("%d=%s", to.Replica, via))
		}
	}
	return peers
}

// dialOptions are for connections to nodes from outside all partitions.
func (n *network) dialOptions() []grpc.DialOption {
	if n.namespaces == nil {
		return nil
	}
	return dialer(func(ctx context.Context, address string) (c net.Conn, err error) {
		err = n.outside(func() (err error) {
			c, err = (&net.Dialer{}).DialContext(ctx, "tcp", address)
			return err
		})
		return c, err
	})
}

// remoteDialOptions returns the dial options of the remote clerks, which connect through their links.
func (n *network) remoteDialOptions() []grpc.DialOption {
	if n.partitions == PartitionsOff {
		return nil
	}
	host := n.host(remote())
	return dialer(func(ctx context.Context, address string) (c net.Conn, err error) {
		if host == nil {
			address = n.remoteAddress(address)
		}
		err = inside(host, func() (err error) {
			c, err = (&net.Dialer{}).DialContext(ctx, "tcp", address)
			return err
		})
		return c, err
	})
}

func dialer(dial func(context.Context, string) (net.Conn, error)) []grpc.DialOption {
	return []grpc.DialOption{grpc.WithContextDialer(dial)}
}

// remoteAddress returns the address of the remote clerks' proxy for an address, or the address itself if there is no
// proxy.
func (n *network) remoteAddress(address string) string {
	n.mu.Lock()
	defer n.mu.Unlock()
	for node, other := range n.address {
		if via := n.via[link{remote(), node}]; other == address && via != "" {
			return via
		}
	}
	return address
}

// clerkOptions returns the options of a clerk with the given dial options.
func (n *network) clerkOptions(coordinators []string, dial []grpc.DialOption) clerk.Options {
	return clerk.Options{Coordinators: coordinators, DialOptions: dial, Insecure: n.namespaces != nil}
}

// all returns the links that have a proxy, in order.
func (n *network) all() []link {
	n.mu.Lock()
	defer n.mu.Unlock()
	var links []link
	for l := range n.links {
		links = append(links, l)
	}
	slices.SortFunc(links, func(a, b link) int {
		if order := compareNodes(a.from, b.from); order != 0 {
			return order
		}
		return compareNodes(a.to, b.to)
	})
	return links
}

// set changes the conditions of a link, if it has a proxy.
func (n *network) set(l link, conditions faultproxy.Conditions) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if proxy := n.links[l]; proxy != nil {
		proxy.Set(conditions)
	}
}

// halfClose closes the forward direction of the connections on a link.
func (n *network) halfClose(l link) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if proxy := n.links[l]; proxy != nil {
		proxy.HalfClose()
	}
}

// drop blocks all data from one end to another. With namespaces, packets are dropped. Otherwise the connections
// remain open, but their data in this direction is discarded.
func (n *network) drop(links ...link) error {
	if n.namespaces != nil {
		for _, l := range links {
			if err := n.namespaces.Drop(n.host(l.from), n.host(l.to)); err != nil {
				return err
			}
		}
		return nil
	}
	conditions := map[link]faultproxy.Conditions{}
	for _, l := range links {
		there, back := conditions[l], conditions[l.reverse()]
		there.Forward.Discard, back.Backward.Discard = true, true
		conditions[l], conditions[l.reverse()] = there, back
	}
	for l, c := range conditions {
		n.set(l, c)
	}
	return nil
}
