package plan

import (
	"fmt"

	"github.com/viewline/viewline/internal/base/text/groupname"
	"github.com/viewline/viewline/internal/parts/roster"
)

// Response is the result of a heartbeat.
type Response struct {
	// Refusal says why the node can never be part of the cluster, and Pending why it is not registered yet. With either, there
	// are no assignments or orders.
	Refusal, Pending string
	// Copy is set with the Refusal of a process that runs beside the registered one, or whose directory is outdated.
	Copy bool
	// Locations are the replicas on other nodes that this one talks to.
	Locations []Location
	// Change is for the coordinator's log.
	Change      roster.Change
	Assignments []roster.Assignment
	Orders      []Order
	// Unready says what the node must take over before it is ready, or is empty.
	Unready string
	// RosterVersion is for roster.AddressHistory.Confirm.
	RosterVersion uint64
	// Alone is set if no other node has ever registered.
	Alone bool
}

// Location is the address of the registered process of a replica.
type Location struct {
	Group, Replica uint32
	Address        string
}

// Heartbeat registers a node, or records its report and returns its part of the current plan.
func (p *Planner) Heartbeat(c Cluster, current *Plan, report *Report) Response {
	if refusal := p.refusal(c, report); refusal != "" {
		return Response{Refusal: refusal}
	}
	node, known := c.Roster.Node(report.Node)
	if known && report.History.Excludes(node.Address, c.Roster.Version) { // rule: LeftBehindIsRefused
		refusal := fmt.Sprintf("node %s has moved to %s, and this directory was left behind", node.ID, node.Address)
		return Response{Refusal: refusal, Copy: true}
	}
	if p.observeRival(node, c.Roster.Policy, report) {
		return Response{Refusal: fmt.Sprintf("node %s is running at %s", node.ID, node.Address), Copy: true}
	}
	change, pending := p.register(c, report)
	switch _, err := applyIfAny(c.Roster, change); {
	case pending != "":
		return Response{Pending: pending}
	case err != nil:
		return Response{Refusal: err.Error()}
	case !change.Empty():
		return Response{Pending: "the coordinator is registering this node", Change: change}
	}
	p.observe(c.Roster, report)
	response := Response{
		Unready: current.unready(report.Node), RosterVersion: c.Roster.Version, Alone: len(c.Roster.Nodes) == 1,
	}
	for _, a := range c.Roster.Assignments {
		if a.Node == report.Node {
			response.Assignments = append(response.Assignments, a)
		}
	}
	response.Locations = p.locations(c.Roster, report.Node, response.Assignments)
	for _, order := range current.Orders {
		if order.Node != report.Node {
			continue
		}
		response.Orders = append(response.Orders, order)
		if order.TransferTo != 0 { // the reports show the effect on the load only later
			p.pinnedUntil[order.Group], p.nodes[report.Node].calmAt = p.now+pinMillis, p.now
		}
	}
	return response
}

// locations returns the replicas of the coordinator, and of the groups of a node's assignments, on other nodes that
// are up. A node that is not may have moved, and its peers may know where to.
func (p *Planner) locations(r *roster.Roster, self roster.NodeID, own []roster.Assignment) (found []Location) {
	groups, addresses := map[uint32]bool{0: true}, map[roster.NodeID]string{}
	for _, a := range own {
		groups[a.Group] = true
	}
	for _, node := range r.Nodes {
		if node.ID != self && p.health(node, r.Policy) == Up {
			addresses[node.ID] = node.Address
		}
	}
	for _, a := range r.Assignments {
		if address := addresses[a.Node]; address != "" && groups[a.Group] {
			found = append(found, Location{Group: a.Group, Replica: a.Replica, Address: address})
		}
	}
	return found
}

// rivalsMax limits the processes that are remembered for claiming the identity of one node.
const rivalsMax = 16

// observeRival records a process that claims the identity of a node which is up at another address. It reports whether
// both are certainly running: the node has been heard more than its timeout after the rival first was, which is too
// late for a delayed heartbeat.
func (p *Planner) observeRival(node roster.Node, policy roster.Policy, report *Report) bool {
	if node.Address == report.Address || p.health(node, policy) != Up {
		return false
	}
	o := p.observation(node.ID)
	since, seen := o.rivals[report.Process]
	if seen {
		return o.heardAt > since+o.timeout
	}
	if o.rivals == nil || len(o.rivals) >= rivalsMax {
		o.rivals = map[uint64]uint64{}
	}
	o.rivals[report.Process] = p.now
	return false
}

func applyIfAny(r *roster.Roster, change roster.Change) (*roster.Roster, error) {
	if change.Empty() {
		return r, nil
	}
	return r.Apply(change)
}

// refusal returns why a node must stop, or "".
func (p *Planner) refusal(c Cluster, report *Report) string {
	node, known := c.Roster.Node(report.Node)
	if node.Removed { // rule: RemovedForGood
		return fmt.Sprintf("node %s was removed from the cluster; to join as a new node, start with an empty directory", node.ID)
	}
	for _, replica := range report.Replicas {
		if a, _ := c.Roster.Assignment(replica.Group, replica.Replica); replica.Present && a.Node != report.Node && a.Incarnation == replica.Incarnation {
			return fmt.Sprintf("replica %d of %s belongs to node %s, so this directory is a copy or has lost its NODE file; "+
				"to join as a new node, start with an empty directory", a.Replica, groupname.Phrase(a.Group), a.Node)
		}
	}
	if known {
		return outdated(c, report)
	}
	for _, g := range p.survey(c).groups {
		if g.report != nil && !report.supports(g.ID, g.report.Format) {
			return fmt.Sprintf("this release is too old: it does not support format %d of %s", g.report.Format, groupname.Phrase(g.ID))
		}
	}
	return ""
}

// outdated returns a refusal if a node has not created a replica that has become a member. The node would create it
// again, without its log and its votes.
func outdated(c Cluster, report *Report) string {
	for _, a := range c.Roster.Assignments {
		if a.Node != report.Node || a.Founds() || report.replicaOf(a.Group).Replica >= a.Replica {
			continue
		}
		if group := c.Map.Group(a.Group); group != nil {
			if _, member := group.Member(a.Replica); member {
				return fmt.Sprintf("this directory is an old copy: it lacks replica %d of %s; put the current one "+
					"back, or join as a new node with an empty directory", a.Replica, groupname.Phrase(a.Group))
			}
		}
	}
	return ""
}

// register returns the change that makes the roster agree with a report, or why that must wait.
func (p *Planner) register(c Cluster, report *Report) (change roster.Change, pending string) {
	r := c.Roster
	change.Seen = r.Version
	if r.Version == 0 {
		change.Policy = &report.InitialPolicy
	}
	known, registered := r.Node(report.Node)
	node := known
	node.ID, node.Address, node.Zone, node.Displaced = report.Node, report.Address, report.Zone, false
	if registered && node.Address != known.Address && p.health(known, r.Policy) < Suspect {
		return change, fmt.Sprintf("node %s may still be up at %s; two processes may run copies of its directory",
			node.ID, known.Address)
	}
	if other, taken := r.NodeAt(node.Address); taken && other.ID != node.ID {
		if p.health(other, r.Policy) < Suspect { // rule: DisplaceSilent
			return change, fmt.Sprintf("node %s, which has address %s, is not suspect yet", other.ID, other.Address)
		}
		other.Displaced = true
		change.Nodes = append(change.Nodes, other)
	}
	if node != known {
		change.Nodes = append(change.Nodes, node)
	}
	// Adopt the members that were created without the planner.
	for _, replica := range report.Replicas {
		_, assigned := r.Assignment(replica.Group, replica.Replica)
		if group := c.Map.Group(replica.Group); group != nil && replica.Present && !assigned {
			if _, member := group.Member(replica.Replica); member {
				change.Assign = append(change.Assign, roster.Assignment{Group: replica.Group, Replica: replica.Replica, Incarnation: replica.Incarnation, Node: node.ID})
			}
		}
	}
	if r.Version == 0 && len(change.Assign) == 0 { // only a member knows the right initial policy
		return change, "no member of the cluster has registered yet"
	}
	return change, ""
}
