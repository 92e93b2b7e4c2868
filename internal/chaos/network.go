package chaos

import (
	"cmp"
	"errors"
	"math"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/process"
	"github.com/viewline/viewline/internal/testkit/faultproxy"
	"github.com/viewline/viewline/internal/testkit/namespaces"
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
	var nodes []process.Node
	for node := range n.address {
		nodes = append(nodes, node)
	}
	slices.SortFunc(nodes, compareNodes)
	return nodes
}

func compareNodes(a, b process.Node) int {
	return cmp.Or(cmp.Compare(a.Group, b.Group), cmp.Compare(a.Replica, b.Replica))
}
