package server

import (
	"context"
	"fmt"
	"slices"

	"github.com/viewline/viewline/internal/base/env"
	pb "github.com/viewline/viewline/proto/viewline/v1"
)

// Stores that have each run without --join are different clusters, and cannot be merged. The check at their start
// misses that if the others are not serving at that moment. So a node keeps checking until another one has joined it.
// It only becomes unready, because it may be the store that the others will join once they are empty.

// watchWhileAlone keeps agent.lonely current, until another node belongs to the cluster.
func (a *agent) watchWhileAlone(ctx context.Context) {
	s, previous, logged := a.store, "", ""
	defer a.lonely.Store(new(""))
	if !slices.ContainsFunc(s.options.Join, func(address string) bool { return address != s.Address }) {
		return
	}
	isAlias := func(r probeResult) bool { return r.response.GetProcess() == a.node.processID }
	env.Receive(ctx, env.Machine(), a.registered)
	for dialer := s.newProbeDialer(); a.alone.Load() && ctx.Err() == nil; env.Pause(ctx, heartbeatInterval) {
		results := slices.DeleteFunc(s.probeOthers(ctx, dialer, &pb.ProbeRequest{}), isAlias)
		reason, unready := explainAlone(s.Cluster, s.options.Expect, results)
		lasts := reason == previous && a.alone.Load() && a.currentRecord().Formed // the others may be about to join
		if lasts && reason != "" && reason != logged {
			a.node.options.Logger.Warn("this node is the only one of its cluster", "reason", reason)
			logged = reason
		}
		previous = reason
		if !unready {
			reason = ""
		}
		a.lonely.Store(&reason)
	}
}

// explainAlone interprets a round of probes by the only registered node of a cluster. It returns what the operator
// should know, or "", and whether that contradicts the node's flags.
func explainAlone(own string, expect int, results []probeResult) (reason string, unready bool) {
	const remedy = "stores cannot be merged: correct --join, or keep one store and start the other nodes with empty " +
		"directories"
	for _, r := range results {
		switch id := fmt.Sprintf("%x", r.response.GetCluster()); {
		case id == own:
			return "", false
		case reason != "":
		case id != "":
			reason = fmt.Sprintf("%s belongs to cluster %s, not to %s; %s", r.address, id, own, remedy)
		case tlsRefusal(r.err) != "":
			reason = fmt.Sprintf("%s is not of this cluster (%s); %s", r.address, tlsRefusal(r.err), remedy)
		}
	}
	switch {
	case reason != "" || len(results) == 0:
		return reason, reason != ""
	case expect > 0:
		return fmt.Sprintf("--expect is %d, but no other node has joined this store, so its data has one replica; "+
			"start the other nodes with empty directories", expect), true
	default:
		return "no other --join address has a node of this cluster", false
	}
}

// loneliness returns why the only node of a cluster is not ready, or "".
func (a *agent) loneliness() string {
	switch reason := a.lonely.Load(); {
	case !a.alone.Load():
		return ""
	case reason == nil:
		return "the node has not checked its --join addresses yet"
	default:
		return *reason
	}
}
