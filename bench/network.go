package bench

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"time"

	"google.golang.org/grpc"

	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/internal/verify/faultproxy"
	"github.com/viewline/viewline/internal/verify/process"
)

// link is a connection to a node, from another replica of its group or, if from is zero, from the clients.
type link struct{ from, to process.Node }

// network has a proxy on each link between the replicas of a group, and between the clients and each node. Links
// between groups have none, because no transaction waits for them.
type network struct {
	regions *Regions
	proxies map[link]*faultproxy.Proxy
	via     map[link]string // the proxies' addresses
	clients map[string]link // by the address of the node
}

func newNetwork(layout *cluster.Layout, regions *Regions) (*network, error) {
	n := &network{regions: regions, proxies: map[link]*faultproxy.Proxy{}, via: map[link]string{}, clients: map[string]link{}}
	for _, group := range layout.Groups() {
		for _, to := range group.Members {
			target := process.Node{Group: group.ID, Replica: to.Replica}
			n.clients[to.Address] = link{to: target}
			links := []link{{to: target}}
			for _, from := range group.Members {
				if from.Replica != to.Replica {
					links = append(links, link{process.Node{Group: group.ID, Replica: from.Replica}, target})
				}
			}
			for _, l := range links {
				if err := n.add(l, to.Address); err != nil {
					return nil, errors.Join(err, n.Close())
				}
			}
		}
	}
	return n, nil
}

func (n *network) add(l link, address string) error {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return fmt.Errorf("bench: link: %w", err)
	}
	proxy, err := faultproxy.Start(faultproxy.Options{Listener: listener, Dial: func(ctx context.Context) (net.Conn, error) {
		return (&net.Dialer{}).DialContext(ctx, "tcp", address)
	}})
	if err != nil {
		return errors.Join(err, listener.Close())
	}
	n.proxies[l], n.via[l] = proxy, listener.Addr().String()
	proxy.Set(n.conditions(l))
	return nil
}

// conditions returns the delay of a healthy link.
func (n *network) conditions(l link) faultproxy.Conditions {
	if n.regions == nil {
		return faultproxy.Conditions{}
	}
	from := n.regions.Clients
	if l.from != (process.Node{}) {
		from = n.regions.Replicas[l.from.Replica]
	}
	delay := faultproxy.Condition{Delay: n.regions.oneWay(from, n.regions.Replicas[l.to.Replica])}
	return faultproxy.Conditions{Forward: delay, Backward: delay}
}

// isolate cuts all links between a replica and the rest of its group.
func (n *network) isolate(node process.Node) {
	for l, proxy := range n.proxies {
		if l.from == node || l.to == node && l.from != (process.Node{}) {
			proxy.Set(faultproxy.Conditions{Cut: true})
		}
	}
}

// heal restores all links of a group.
func (n *network) heal(group uint32) {
	for l, proxy := range n.proxies {
		if l.to.Group == group {
			proxy.Set(n.conditions(l))
		}
	}
}

// peerFlags returns the flags that make a node reach its peers through the proxies.
func (n *network) peerFlags(node process.Node) []string {
	var peers []string
	for l, via := range n.via {
		if l.from == node {
			peers = append(peers, fmt.Sprintf("%d=%s", l.to.Replica, via))
		}
	}
	if len(peers) == 0 {
		return nil
	}
	return []string{"--peer", strings.Join(peers, ",")}
}

// dialOptions route a client's connections through the proxies.
func (n *network) dialOptions() []grpc.DialOption {
	return []grpc.DialOption{grpc.WithContextDialer(func(ctx context.Context, address string) (net.Conn, error) {
		if via := n.via[n.clients[address]]; via != "" {
			address = via
		}
		return (&net.Dialer{Timeout: 5 * time.Second}).DialContext(ctx, "tcp", address)
	})}
}

// Close stops all proxies.
func (n *network) Close() (err error) {
	for _, proxy := range n.proxies {
		err = errors.Join(err, proxy.Close())
	}
	return err
}
