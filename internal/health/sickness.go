package health

import "fmt"

// Millis is a duration in milliseconds.
type Millis int64

const second Millis = 1000

// A node is sick if its process runs, but its disk hangs or is slow, or it cannot reach the coordinator. Absolute limits
// cannot tell that from an overload or an outage that affects every node, so a node that suspects it compares itself with
// the other members of each group. docs/internals/SICK-NODES.md explains the rules.
const (
	// A disk is slow if its median latency has been at least SlowLatency for SlowFor.
	SlowLatency = second / 10
	SlowFor     = 2 * second
	// StallMin is the least time for which an operation must be pending to count as stalled.
	StallMin = second
	// hungAfter is when a pending operation makes its node unhealthy, even if the others are no better.
	hungAfter = 5 * second
	// betterFactor is how many times faster a healthier disk is.
	betterFactor = 4
	// ContactInterval is the longest time between two requests of a node to the coordinator.
	ContactInterval = second
	// contactLead is how long after a node's first unanswered request a healthier one must have had a response.
	contactLead = second / 2
	// SteadyAfter is how long a node must have been in contact with one primary of the coordinator to count as healthier.
	// Nodes find a new primary at different times.
	SteadyAfter = 2 * second
)

// Disk describes the recent operations of a disk.
type Disk struct {
	// Pending is the age of the oldest operation in progress.
	Pending          Millis
	PendingOperation string
	// WriteLatency and ReadLatency are the median durations if the disk is slow, and otherwise 0.
	WriteLatency, ReadLatency Millis
	// Delay is the longest duration of a pending operation or a recent write, and ReadDelay the median of the last reads.
	// Other nodes compare their figures with these.
	Delay, ReadDelay Millis
}

// Vitals are what a node knows about itself.
type Vitals struct {
	Disk Disk
	// StallAfter is when a pending operation is stalled: StallMin, or the longest view-change timeout if that is longer.
	StallAfter Millis
	// Unanswered is for how long the coordinator's primary, at the address Coordinator, has answered none of the node's
	// requests.
	Unanswered  Millis
	Coordinator string
}

// stalled allows for a disk that is known to be slow, so that the cause does not alternate.
func (v *Vitals) stalled() bool {
	return v.Disk.Pending >= v.StallAfter+betterFactor*v.Disk.WriteLatency
}

// Suspicious reports whether the node may be sick, and should ask its peers.
func (v *Vitals) Suspicious() bool {
	return v.stalled() || v.Disk.Pending >= hungAfter || v.Disk.WriteLatency > 0 || v.Disk.ReadLatency > 0 ||
		v.Unanswered >= v.StallAfter
}

// isSlowerThan reports whether a peer is better off than this node with its slow disk. One that is cut off is not: it would
// hand the role back, and may need this node for a quorum.
func (v *Vitals) isSlowerThan(p Peer) bool {
	switch {
	case p.Silence >= v.Unanswered+2*ContactInterval:
		return false
	case v.Disk.WriteLatency > 0:
		return betterFactor*p.DiskDelay <= v.Disk.WriteLatency
	default:
		return betterFactor*max(p.DiskDelay, p.ReadDelay) <= v.Disk.ReadLatency
	}
}

// Peer is another member of a group that responds, and could take part in a commit.
type Peer struct {
	Replica              uint32
	Witness              bool
	DiskDelay, ReadDelay Millis
	// Silence is the time since the coordinator's primary last responded to it. Contact is how long that primary had been
	// doing so.
	Silence, Contact Millis
}

// Group is what a node knows about the group of one of its replicas.
type Group struct {
	IsCoordinator bool
	Members       int
	Peers         []Peer
	// Primary is set if the node's replica has that role, and HandoverFailed if it has tried to hand it over.
	Primary, HandoverFailed bool
}

// Cause is the reason why a node is sick. It is a label of a metric.
type Cause string

// The causes.
const (
	DiskStalled Cause = "disk_stalled"
	DiskSlow    Cause = "disk_slow"
	CutOff      Cause = "coordinator_unreachable"
)

// Condition is how the sickness of a node affects one of its replicas. The zero value means that it does not.
type Condition struct {
	Cause Cause
	// Problem is as for Replica.Problem.
	Problem string
	// Hung is set if the disk has not responded for so long that it may never do so.
	Hung bool
	// Successor is the replica to which a primary must hand over, or 0.
	Successor uint32
	// Withdrawn is set if the replica must refuse clients and exchange no messages with its group, which then continues
	// as it does after a partition. Unlike a handover, that needs no disk.
	Withdrawn bool
}

// Assess returns the condition of a replica after a poll of its peers.
func Assess(own Vitals, group Group) (condition Condition) {
	var better []Peer
	switch {
	case own.stalled():
		better = group.peersWith(func(p Peer) bool { return betterFactor*p.DiskDelay <= own.Disk.Pending })
		condition.Cause = DiskStalled
	case own.Disk.WriteLatency > 0 || own.Disk.ReadLatency > 0:
		better = group.peersWith(own.isSlowerThan)
		condition.Cause = DiskSlow
	}
	if condition.Hung = own.Disk.Pending >= hungAfter; condition.Hung {
		condition.Cause = DiskStalled
	}
	// Without a healthier majority, every commit needs a disk that is no better than this one.
	if !group.canElect(better) {
		better = nil
	}
	if better == nil && !condition.Hung {
		// One peer suffices here, because this replica can still vote and store entries.
		better = group.peersWith(func(p Peer) bool {
			return p.Contact >= SteadyAfter && p.Silence+contactLead <= own.Unanswered
		})
		if own.Unanswered < own.StallAfter || group.IsCoordinator || successorAmong(better) == 0 {
			return Condition{}
		}
		condition.Cause = CutOff
	}
	condition.Problem = own.describe(condition.Cause)
	// A handover waits for several writes, which on a slow disk takes longer than an election.
	cannotHandOver := group.Primary && (group.HandoverFailed || own.Disk.WriteLatency > 0)
	condition.Withdrawn = group.canElect(better) && (own.stalled() || cannotHandOver)
	if group.Primary && !condition.Withdrawn {
		condition.Successor = successorAmong(better)
	}
	return condition
}

func (g *Group) peersWith(wanted func(Peer) bool) (peers []Peer) {
	for _, p := range g.Peers {
		if wanted(p) {
			peers = append(peers, p)
		}
	}
	return peers
}

// canElect reports whether some peers can continue without the other members.
func (g *Group) canElect(peers []Peer) bool {
	return len(peers) > g.Members/2 && successorAmong(peers) != 0
}

// successorAmong returns the peer with the fastest disk that can be primary, or 0.
func successorAmong(peers []Peer) uint32 {
	var best Peer
	for _, p := range peers {
		if !p.Witness && (best.Replica == 0 || p.DiskDelay < best.DiskDelay) {
			best = p
		}
	}
	return best.Replica
}

// describe returns the problem of a replica on a sick node.
func (v *Vitals) describe(cause Cause) string {
	switch cause {
	case DiskStalled:
		return fmt.Sprintf(hungPrefix+": %s has been pending for %d s",
			v.Disk.PendingOperation, v.Disk.Pending/second)
	case DiskSlow:
		if v.Disk.WriteLatency == 0 {
			return fmt.Sprintf(slowPrefix+": a read of a table takes %d ms", v.Disk.ReadLatency)
		}
		return fmt.Sprintf(slowPrefix+": a write of the log takes %d ms", v.Disk.WriteLatency)
	default:
		where := ""
		if v.Coordinator != "" {
			where = " at " + v.Coordinator
		}
		return fmt.Sprintf(cutOffPrefix+"%s, although other nodes can: no response for %d s",
			where, v.Unanswered/second)
	}
}
