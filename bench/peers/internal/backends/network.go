package backends

import (
	"context"
	"errors"
	"fmt"
	"net"

	"github.com/viewline/viewline/internal/verify/faultproxy"
	"github.com/viewline/viewline/replication"
)

// link is the proxy through which one replica connects to another.
type link struct {
	from, to replication.ReplicaID
	address  string
	proxy    *faultproxy.Proxy
}

// startLinks starts the proxies if the group has a round-trip time. They add no delay before delayLinks.
func (g *group) startLinks() error {
	for from := range g.members {
		for to, target := range g.members {
			if from == to || g.roundTrip == 0 {
				continue
			}
			listener, err := net.Listen("tcp", "127.0.0.1:0")
			if err != nil {
				return fmt.Errorf("backends: link: %w", err)
			}
			dial := func(ctx context.Context) (net.Conn, error) {
				return new(net.Dialer).DialContext(ctx, "tcp", target)
			}
			proxy, err := faultproxy.Start(faultproxy.Options{Listener: listener, Dial: dial})
			if err != nil {
				return errors.Join(err, listener.Close())
			}
			g.links = append(g.links, link{from, to, listener.Addr().String(), proxy})
		}
	}
	return nil
}

// detoursOf returns the addresses of the proxies through which a replica reaches the others.
func (g *group) detoursOf(id replication.ReplicaID) map[uint32]string {
	detours := map[uint32]string{}
	for _, l := range g.links {
		if l.from == id {
			detours[uint32(l.to)] = l.address
		}
	}
	return detours
}

// delayLinks waits until the group is healthy, and then delays its links.
func (g *group) delayLinks(ctx context.Context) error {
	if _, err := g.poll(ctx, "a healthy group", healthy); err != nil {
		return err
	}
	oneWay := faultproxy.Condition{Delay: g.roundTrip / 2}
	for _, l := range g.links {
		l.proxy.Set(faultproxy.Conditions{Forward: oneWay, Backward: oneWay})
	}
	return nil
}
