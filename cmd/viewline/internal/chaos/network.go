package chaos

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"net"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/internal/verify/faultproxy"
	"github.com/viewline/viewline/internal/verify/namespaces"
	"github.com/viewline/viewline/internal/verify/process"
)

// nodePort is the port of every node that has its own namespace.
const nodePort = "7000"

// linkDialTimeout limits how long a link tries to connect to its target.
const linkDialTimeout = 2 * time.Second

// remote returns the pseudo-node of the clerks whose links are subject to faults: half of the workloads' clerks. All
// other clients are outside all partitions.
func remote() process.Node { return process.Node{Group: math.MaxUint32} }

// link is the path from one node, or from the remote clerks, to another node.
type link struct{ from, to process.Node }

func (l link) reverse() link { return link{l.to, l.from} }

// network connects the nodes with each other and with the remote clerks. With namespaces, each node and the remote
// clerks have their own, every link has a proxy, and packets can be dropped. Otherwise only the links within the
// initial groups and those of the remote clerks have proxies.
type network struct {
	partitions string
	namespaces *namespaces.Network // nil if not available
	seed       uint64
	direct     bool // no link has a proxy

	mu             sync.Mutex     // guards the fields below
	initial        []process.Node // the nodes of the layout
	hosts          map[process.Node]*namespaces.Host
	address        map[process.Node]string
	links          map[link]*faultproxy.Proxy
	via            map[link]string   // the address of the link's proxy
	proxiesCreated uint64            // the number of proxies created so far
	removedCounts  faultproxy.Counts // the counts of removed links
	countsAtHeal   faultproxy.Counts // at the last heal
}

// openNetwork creates the links of a layout. If the nodes get namespaces, it changes their addresses in the layout.
// reason says why there are no namespaces although they were requested.
func openNetwork(partitions string, layout *cluster.Layout, seed uint64) (n *network, reason string, err error) {
	n = &network{
		partitions: partitions, seed: seed, hosts: map[process.Node]*namespaces.Host{}, address: map[process.Node]string{},
		links: map[link]*faultproxy.Proxy{}, via: map[link]string{},
	}
	if partitions == PartitionsNamespaces {
		if n.namespaces, err = namespaces.Open(); errors.Is(err, namespaces.ErrUnavailable) {
			n.namespaces, n.partitions, reason, err = nil, PartitionsProxy, err.Error(), nil
		}
	}
	if err == nil {
		err = n.addLayout(layout)
	}
	if err != nil {
		return nil, "", errors.Join(err, n.close())
	}
	return n, reason, nil
}

// addLayout adds the remote clerks and the nodes of a layout.
func (n *network) addLayout(layout *cluster.Layout) error {
	if n.namespaces != nil {
		host, err := n.namespaces.Add()
		if err != nil {
			return err
		}
		n.hosts[remote()] = host
	}
	add := func(group uint32, members []cluster.Member) (err error) {
		for i := range members {
			member, node := &members[i], process.Node{Group: group, Replica: members[i].Replica}
			n.initial = append(n.initial, node)
			if member.Address, err = n.join(node, member.Address); err != nil {
				return err
			}
		}
		return nil
	}
	err := add(cluster.CoordinatorGroup, layout.Coordinator)
	for _, shard := range layout.Shards {
		err = errors.Join(err, add(shard.ID, shard.Replicas))
	}
	return err
}

// join adds a node with its links. It returns the node's address: the given one if the node has no namespace.
func (n *network) join(node process.Node, address string) (string, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.namespaces != nil {
		host, err := n.namespaces.Add()
		if err != nil {
			return "", err
		}
		n.hosts[node], address = host, net.JoinHostPort(host.Address(), nodePort)
	}
	n.address[node] = address
	for _, other := range n.nodes() {
		for _, l := range []link{{node, other}, {other, node}} {
			if !n.hasProxy(l) {
				continue
			}
			if err := n.addProxy(l); err != nil {
				return "", err
			}
		}
	}
	if l := (link{remote(), node}); n.hasProxy(l) {
		return address, n.addProxy(l)
	}
	return address, nil
}

// leave removes a node with its links.
func (n *network) leave(node process.Node) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	var err error
	for l, proxy := range n.links {
		if l.from == node || l.to == node {
			err = errors.Join(err, proxy.Close())
			n.removedCounts = n.removedCounts.Plus(proxy.Counts())
			delete(n.links, l)
			delete(n.via, l)
		}
	}
	if host := n.hosts[node]; host != nil {
		err = errors.Join(err, n.namespaces.Remove(host))
	}
	delete(n.hosts, node)
	delete(n.address, node)
	return err
}

// nodes returns the current nodes, ascending.
func (n *network) nodes() []process.Node {
	return slices.SortedFunc(maps.Keys(n.address), compareNodes)
}

func compareNodes(a, b process.Node) int {
	return cmp.Or(cmp.Compare(a.Group, b.Group), cmp.Compare(a.Replica, b.Replica))
}

// hasProxy reports whether a link can have a proxy. Without namespaces, a process must be configured to use the
// proxy. That is possible only for links to the members in a node's file, and for clerks.
func (n *network) hasProxy(l link) bool {
	switch n.partitions {
	case PartitionsNamespaces:
		return l.from != l.to && !n.direct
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
	return dialer(n.dialOutside)
}

func (n *network) dialOutside(ctx context.Context, address string) (c net.Conn, err error) {
	err = n.outside(func() (err error) {
		c, err = (&net.Dialer{}).DialContext(ctx, "tcp", address)
		return err
	})
	return c, err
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
	return slices.SortedFunc(maps.Keys(n.links), func(a, b link) int {
		return cmp.Or(compareNodes(a.from, b.from), compareNodes(a.to, b.to))
	})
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

// linkEffects counts the effects of link faults since the last heal.
type linkEffects struct {
	// packets were dropped between namespaces. The proxies count the rest: discarded and corrupted bytes, held and
	// delayed chunks, and connections that were reset or half-closed.
	packets, discarded, corrupted, held, delayed, broken uint64
}

// dropped returns the effect of a partition, with its unit.
func (e linkEffects) dropped() (uint64, string) {
	if e.packets > 0 {
		return e.packets, "packets were dropped"
	}
	return e.discarded, "bytes were discarded"
}

func (n *network) effects() (linkEffects, error) {
	now := n.counts()
	h := linkEffects{
		discarded: now.Discarded - n.countsAtHeal.Discarded, corrupted: now.Corrupted - n.countsAtHeal.Corrupted, held: now.Held - n.countsAtHeal.Held,
		delayed: now.Delayed - n.countsAtHeal.Delayed, broken: now.Cut + now.HalfClosed - n.countsAtHeal.Cut - n.countsAtHeal.HalfClosed,
	}
	var err error
	if n.namespaces != nil {
		h.packets, err = n.namespaces.Dropped()
	}
	return h, err
}

func (n *network) counts() faultproxy.Counts {
	n.mu.Lock()
	defer n.mu.Unlock()
	total := n.removedCounts
	for _, proxy := range n.links {
		total = total.Plus(proxy.Counts())
	}
	return total
}

// heal ends all link faults.
func (n *network) heal() error {
	for _, l := range n.all() {
		n.set(l, faultproxy.Conditions{})
	}
	n.countsAtHeal = n.counts()
	if n.namespaces == nil {
		return nil
	}
	_, err := n.namespaces.Heal()
	return err
}

func (n *network) close() error {
	n.mu.Lock()
	defer n.mu.Unlock()
	var err error
	for _, proxy := range n.links {
		err = errors.Join(err, proxy.Close())
	}
	if n.namespaces != nil {
		err = errors.Join(err, n.namespaces.Close())
	}
	return err
}
