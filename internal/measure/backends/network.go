package backends

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"time"

	"github.com/viewline/viewline/bench"
	"github.com/viewline/viewline/internal/verify/faultproxy"
	"github.com/viewline/viewline/replication"
)

// topology places the replicas of a group. With the zero value, they connect directly and elect any primary.
type topology struct {
	roundTrip func(a, b replication.ReplicaID) time.Duration
	primary   replication.ReplicaID
}

// topologyOf always fixes the primary, because its region determines the latency. The default is replica 1.
func topologyOf(regions *bench.Regions) topology {
	t := topology{primary: 1, roundTrip: func(a, b replication.ReplicaID) time.Duration {
		from, to := regions.Replicas[uint32(a)], regions.Replicas[uint32(b)]
		return regions.RoundTrips[min(from, to)+" "+max(from, to)]
	}}
	for _, id := range slices.Sorted(maps.Keys(regions.Replicas)) {
		if regions.Replicas[id] == regions.Primaries {
			t.primary = replication.ReplicaID(id)
			break
		}
	}
	return t
}

func (o Options) validateRegions() error {
	if o.Regions == nil {
		return nil
	}
	for _, n := range o.Replicas {
		if placed := len(o.Regions.Replicas); placed != n {
			return fmt.Errorf("%w: the regions place %d replicas, but the group has %d", ErrOptions, placed, n)
		}
	}
	for _, name := range o.Backends {
		if chosen, _ := find(o.known, name); chosen.leaderless && o.topology.primary != loadedMember {
			return fmt.Errorf("%w: %s has its load at replica %d, so the primaries must be in that replica's region",
				ErrOptions, name, loadedMember)
		}
	}
	return nil
}

// link is the proxy through which one replica connects to another.
type link struct {
	from, to replication.ReplicaID
	address  string
	proxy    *faultproxy.Proxy
}

// startLinks starts the proxies that the topology needs. They add no delay before applyTopology.
func (g *group) startLinks() error {
	for from := range g.members {
		for to, target := range g.members {
			if from == to || g.topology.roundTrip == nil {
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

// applyTopology waits until the group is healthy, checks its primary, and then delays its links.
func (g *group) applyTopology(ctx context.Context) error {
	meters, err := g.poll(ctx, "a healthy group", healthy)
	if err != nil {
		return err
	}
	if primary, _ := primaryOf(g.alive(), meters); g.topology.primary != 0 && primary.id != g.topology.primary {
		return fmt.Errorf("%w: replica %d was elected instead of %d", ErrVoid, primary.id, g.topology.primary)
	}
	for _, l := range g.links {
		oneWay := faultproxy.Condition{Delay: g.topology.roundTrip(l.from, l.to) / 2}
		l.proxy.Set(faultproxy.Conditions{Forward: oneWay, Backward: oneWay})
	}
	return nil
}
