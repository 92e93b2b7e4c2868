package plan

import (
	"fmt"

	"github.com/viewline/viewline/internal/roster"
)

// Response is the result of a heartbeat.
type Response struct {
	// Refusal says why the node can never be part of the cluster, and Pending why it is not registered yet. With either, there
	// are no assignments or orders.
	Refusal, Pending string
	// Change is for the coordinator's log.
	Change      roster.Change
	Assignments []roster.Assignment
	Orders      []Order
	// Unready says what the node must take over before it is ready, or is empty.
	Unready string
}

// Heartbeat registers a node, or records its report and returns its part of the current plan.
func (p *Planner) Heartbeat(c Cluster, current *Plan, report *Report) Response {
	if refusal := p.refusal(c, report); refusal != "" {
		return Response{Refusal: refusal}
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
	response := Response{Unready: current.unready(report.Node)}
	for _, a := range c.Roster.Assignments {
		if a.Node == report.Node {
			response.Assignments = append(response.Assignments, a)
		}
	}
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
				"to join as a new node, start with an empty directory", a.Replica, groupName(a.Group), a.Node)
		}
	}
	if known {
		return ""
	}
	for _, g := range p.survey(c).groups {
		if g.report != nil && !report.supports(g.ID, g.report.Format) {
			return fmt.Sprintf("this release is too old: it does not support format %d of %s", g.report.Format, groupName(g.ID))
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
	known, _ := r.Node(report.Node)
	node := known
	node.ID, node.Address, node.Zone, node.Displaced = report.Node, report.Address, report.Zone, false
	if node.Address != known.Address && p.health(known, r.Policy) == Up {
		return change, fmt.Sprintf("node %s is still up at %s; two processes may run copies of its directory", node.ID, known.Address)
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
