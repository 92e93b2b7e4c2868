package route

import (
	"bytes"
	"net"
	"slices"
	"time"

	"github.com/viewline/viewline/internal/base/env"
	"github.com/viewline/viewline/internal/parts/access/forward"
	pb "github.com/viewline/viewline/proto/viewline/v1"
)

// detectForwarding decides where to connect to a node that has all replicas, given an update from the address dialed.
// It must precede applyUpdate, which lets requests start.
func (r *Router) detectForwarding(dialed string, update *pb.WatchMapResponse) {
	port := forward.PortOf(r.options.Dial)
	if port == nil || update.GetMap() == nil || update.GetNotMember() {
		return
	}
	advertised := soleAddress(update)
	switch configured := r.options.Coordinators; {
	case advertised == "":
		port.Clear()
	case slices.Contains(configured, advertised) || !slices.Contains(configured, dialed):
	// An address on another machine may be a load balancer, which also leads to nodes without replicas.
	case isLoopback(dialed) || !r.respondsPromptly(advertised, update.GetCluster()):
		port.Set(advertised, dialed)
	}
}

// soleAddress returns the address of all members in an update, or "" if they have several.
func soleAddress(update *pb.WatchMapResponse) (address string) {
	coordinator := []*pb.Group{update.GetCoordinator(), update.GetMap().GetCoordinator()}
	for _, g := range slices.Concat(coordinator, update.GetMap().GetShards()) {
		for _, member := range g.GetMembers() {
			if address != "" && member.GetAddress() != address {
				return ""
			}
			address = member.GetAddress()
		}
	}
	return address
}

func isLoopback(address string) bool {
	host, _, _ := net.SplitHostPort(address) // empty after an error
	return host == "localhost" || net.ParseIP(host).IsLoopback()
}

// respondsPromptly reports whether a node of the cluster responds at an address, about as quickly as the first map
// has arrived.
func (r *Router) respondsPromptly(address string, cluster []byte) bool {
	timeout := min(surveyGrace+2*time.Duration(r.now()), r.options.ConnectTimeout)
	ctx, cancel := env.WithTimeout(r.ctx, r.env, timeout)
	defer cancel()
	ids := make(chan []byte, 1)
	r.work.Go(r.env, func() { ids <- r.nodeStatus(address, CoordinatorGroup).GetCluster() })
	id, _ := env.Receive(ctx, r.env, ids)
	return bytes.Equal(id, cluster)
}

// describeAddress names a node that cannot be reached. It explains an address that the caller has not configured.
func (r *Router) describeAddress(address string) string {
	if dialed, _ := forward.Resolve(address, r.options.Dial); slices.Contains(r.options.Coordinators, dialed) {
		return dialed
	}
	return "the node's advertised address " + address
}
