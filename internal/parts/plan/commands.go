package plan

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/viewline/viewline/internal/base/text/groupname"
	"github.com/viewline/viewline/internal/parts/roster"
)

// holdMillisMax is 30 days.
const holdMillisMax = roster.DeadAfterMillisMax

// Action is the kind of a Command.
type Action uint8

// The actions, with their values in the wire format.
const (
	SetPolicy Action = iota + 1
	Drain
	CancelDrain
	Hold
	// Stop checks that a node can stop, and then treats it as suspect. It does not change the roster.
	Stop
	Remove
)

// Command is a request of an operator. Repeating it changes nothing.
type Command struct {
	Action Action
	// Node is an id or an address. Drain and CancelDrain take several, separated by commas.
	Node       string
	HoldMillis uint64
	// Policy has the fields to change; the others are zero.
	Policy roster.Policy
	// Force allows Stop and Remove even if a group has no majority without the node.
	Force, DryRun bool
}

// ErrNotReady means that a command cannot be checked for a few seconds: until, in a new term, all nodes have reported or are
// suspect, until the nodes have reported a change of a group, or until a node has deleted a former replica.
var ErrNotReady = errors.New("the coordinator is waiting for reports from the nodes; retry")

// Command returns the change that a command asks for, which may be empty, and the cluster after it. Any error other than
// ErrNotReady says why the command is refused.
func (p *Planner) Command(c Cluster, command Command) (change roster.Change, after Cluster, err error) {
	r := p.survey(c)
	change.Seen = c.Roster.Version
	switch {
	case c.Roster.Version == 0:
		return change, c, errors.New("no node of this cluster runs with viewline start --join")
	case r.countHosts(func(h *host) bool { return h.health == Unknown }) > 0:
		return change, c, ErrNotReady
	case command.Action == SetPolicy:
		change.Policy, err = r.changePolicy(command.Policy)
	case command.Action == Drain || command.Action == CancelDrain:
		change.Nodes, err = r.changeDrains(command.Node, command.Action == Drain)
	default:
		change.Nodes, err = r.changeNode(command)
	}
	if err == nil {
		c.Roster, err = applyIfAny(c.Roster, change)
	}
	return change, c, err
}

func (r *round) changePolicy(fields roster.Policy) (*roster.Policy, error) {
	policy := r.Roster.Policy
	policy.Mode, policy.Replicas = cmp.Or(fields.Mode, policy.Mode), cmp.Or(fields.Replicas, policy.Replicas)
	policy.DeadAfterMillis = cmp.Or(fields.DeadAfterMillis, policy.DeadAfterMillis)
	for _, g := range r.groups {
		if g.report != nil && fields.Replicas != 0 && fields.Replicas < g.report.MembersMin {
			return nil, fmt.Errorf("the durability of %s needs at least %d replicas", groupname.Phrase(g.ID), g.report.MembersMin)
		}
	}
	policy.Shards = cmp.Or(fields.Shards, policy.Shards)
	switch {
	case fields.Shards > roster.AutoShards:
		return nil, fmt.Errorf("unknown mode %d of the shards", fields.Shards)
	case fields.Shards == roster.AutoShards && policy.Mode != roster.On:
		return nil, errors.New("--shards auto needs the mode on; run viewline plan on --shards auto")
	}
	return &policy, nil
}

// changeNode returns the changed node, or none.
func (r *round) changeNode(command Command) (changed []roster.Node, err error) {
	h, err := r.find(command.Node)
	if err != nil {
		return nil, err
	}
	node := h.Node
	switch {
	case h.Removed && command.Action == Remove:
	case h.Removed:
		err = fmt.Errorf("node %s was removed", h.ID)
	case command.Action == Hold && command.HoldMillis > holdMillisMax:
		err = errors.New("a hold lasts at most 30 days")
	case command.Action == Hold:
		node.HeldUntilMillis = r.planner.unixMillis + command.HoldMillis
	case command.Action == Stop && h.health == Dead:
		err = fmt.Errorf("node %s is dead", h.ID)
	case command.Action == Stop:
		if err = r.checkMajorities(h, command.Force); err == nil && !command.DryRun {
			r.planner.observation(h.ID).stoppingUntil = r.planner.now + stoppingMillis
		}
	case command.Action == Remove && h.health == Up && h.copies > 0:
		err = fmt.Errorf("%s is up and has %d replicas: drain it first", h.Address, h.copies)
	case command.Action == Remove:
		node.Removed, err = true, r.checkMajorities(h, command.Force)
	default:
		err = fmt.Errorf("unknown action %d", command.Action)
	}
	if node == h.Node {
		return nil, err
	}
	return []roster.Node{node}, err
}

func (r *round) find(name string) (*host, error) {
	id, found := Find(r.Roster.Nodes, name)
	if !found {
		return nil, fmt.Errorf("no node has the id or address %.300q", name)
	}
	return r.host(id), nil
}

// Find returns the node with an id or an address. Of several with the address, it prefers the one that has it now, and then
// one that is not removed.
func Find(nodes []roster.Node, name string) (roster.NodeID, bool) {
	matches := slices.DeleteFunc(slices.Clone(nodes), func(n roster.Node) bool { return n.Address != name && !strings.EqualFold(n.ID.String(), name) })
	if len(matches) == 0 {
		return 0, false
	}
	return slices.MinFunc(matches, func(a, b roster.Node) int {
		return cmp.Or(rank(a.Removed)-rank(b.Removed), rank(a.Displaced)-rank(b.Displaced))
	}).ID, true
}

// groupsOn returns the groups that have, or may have, a member on a node.
func (r *round) groupsOn(h *host) (groups []*group) {
	for _, g := range r.groups {
		if slices.ContainsFunc(g.members, func(s seat) bool { return s.host == h }) ||
			g.report == nil && slices.ContainsFunc(g.assignments, func(a roster.Assignment) bool { return a.Node == h.ID && !a.Retired }) {
			groups = append(groups, g)
		}
	}
	return groups
}

// checkMajorities returns an error if groups need the node for their majority. A new shard that has only its founder
// does not count, because it is replaced if that is lost.
func (r *round) checkMajorities(h *host, force bool) error {
	var names []string
	cause := ""
	for _, g := range r.groupsOn(h) {
		known := r.Map.Group(g.ID)
		switch {
		case force || g.spare(h) >= 0:
		case known != nil && known.Epoch == 0 && len(known.Members) == 1 && r.isEmpty(g):
		case r.changing(g):
			return ErrNotReady
		default:
			names, cause = append(names, groupname.Phrase(g.ID)), cmp.Or(cause, r.weakness(g, h))
		}
	}
	if len(names) == 0 {
		return nil
	}
	others := ""
	if len(names) > 1 {
		others = "; nor has " + strings.Join(names[1:min(len(names), namedMax)], ", ")
	}
	if len(names) > namedMax {
		others += fmt.Sprintf(", or any of %d more", len(names)-namedMax)
	}
	if cause != "" {
		others += ": " + cause
	}
	return fmt.Errorf("%s %s without %s%s", names[0], NoMajority, h.Address, others)
}

// weakness says why a group needs a node for its majority, or returns "".
func (r *round) weakness(g *group, needed *host) string {
	if at := slices.IndexFunc(g.members, func(s seat) bool { return !s.healthy && s.host != needed }); at >= 0 {
		return g.members[at].problem(g)
	}
	return r.describeFaults(g)
}

// NoMajority is in the refusal of a change that would cost a group its majority. Clients of all releases look for it.
const NoMajority = "has no healthy majority"

// namedMax is how many groups an error names.
const namedMax = 10

// checkDrain returns an error unless the affected groups have a target for every replica that is draining or lost.
func (r *round) checkDrain(affected map[*group]bool) error {
	if r.Roster.Policy.Mode == roster.Off {
		return errors.New("the plan is off, so no replica would move")
	}
	for _, g := range r.groups {
		if !affected[g] {
			continue
		}
		if g.report == nil && r.changing(g) {
			return ErrNotReady
		}
		if g.report == nil || g.unassigned != 0 {
			return fmt.Errorf("the members of %s cannot be changed now; viewline plan says why", groupname.Phrase(g.ID))
		}
		next := g.members
		for at, s := range g.members {
			if !s.host.Draining && !s.lost {
				continue
			}
			best, found := r.best(g, next, func(o option) bool {
				return o.at == at && !o.joining.host.Draining && !o.joining.stalled
			})
			if !found && r.clearing(g) {
				return ErrNotReady
			}
			if !found { // rule: DrainHasTargets
				return fmt.Errorf("%s needs %d nodes; for its replica on %s, %s",
					groupname.Phrase(g.ID), len(g.members), s.Address, r.noTarget(g))
			}
			next = best.apply(next)
			if best.joining.Replica == 0 {
				best.joining.host.add(g)
				best.joining.host.pendingBytes += g.report.diskBytes()
			}
		}
	}
	return nil
}

// clearing reports whether a node still has a former replica of a group, and will soon be able to take a new one.
func (r *round) clearing(g *group) bool {
	return slices.ContainsFunc(g.assignments, func(a roster.Assignment) bool {
		if s := g.awaitedReplacement(a); !a.Retired && s != nil && r.overdue(g, s) {
			return false
		}
		return a.Replica <= g.report.LargestReplica && !g.report.has(a.Replica) && r.host(a.Node).accepts() && !r.lost(a)
	})
}

// Summary describes a node for operators.
type Summary struct {
	roster.Node
	Health Health
	// Replicas counts those that are or may become members, or are not deleted yet.
	Replicas, Primaries          int
	Load, DataBytes, MemoryBytes uint64
	LogicalBytes                 uint64
	Problem                      string
	// Sequence is that of its last heartbeat, or 0.
	Sequence uint64
	// KeptDirectories is as in Report.
	KeptDirectories []string
}

// Describe returns the nodes in the order of their addresses, and the groups that are not complete. It omits removed nodes
// that are no longer members.
func (p *Planner) Describe(c Cluster) (nodes []Summary, incomplete []uint32) {
	r := p.survey(c)
	logicalBytes := r.logicalBytes()
	for _, h := range r.hosts {
		summary := Summary{Node: h.Node, Health: h.health, Replicas: h.replicas + h.leftovers, Primaries: h.primaries, Load: h.load, DataBytes: h.bytes}
		if h.report != nil {
			summary.MemoryBytes, summary.Problem = h.report.MemoryBytes, h.report.Problem
			summary.Sequence, summary.KeptDirectories = h.report.Sequence, h.report.KeptDirectories
		}
		summary.LogicalBytes, summary.Problem = logicalBytes[h], cmp.Or(h.sickness(), summary.Problem)
		if h.HeldUntilMillis <= p.unixMillis {
			summary.HeldUntilMillis = 0
		}
		if !h.Removed || h.replicas > 0 {
			nodes = append(nodes, summary)
		}
	}
	slices.SortStableFunc(nodes, func(a, b Summary) int { return strings.Compare(a.Address, b.Address) })
	for _, g := range r.groups {
		if !g.Removed && !r.complete(g) {
			incomplete = append(incomplete, g.ID)
		}
	}
	return nodes, incomplete
}

// Shard is what the mover needs to know about a shard.
type Shard struct {
	// Missing says why the shard may not get slots, or is empty.
	Missing string
	// Lost is set if it has no slots, and has lost its majority.
	Lost bool
}

// Shards describes the shards that may not get slots. One may if it is complete, and has as many members as any shard
// with slots, or as the policy asks for.
func (p *Planner) Shards(c Cluster) map[uint32]Shard {
	r, size := p.survey(c), 0
	for _, shard := range c.Map.Shards {
		if slices.Contains(c.Map.Slots[:], shard.ID) {
			size = max(size, min(len(shard.Members), int(c.Roster.Policy.Replicas)))
		}
	}
	shards := map[uint32]Shard{}
	for _, g := range r.groups {
		switch {
		case g.ID == coordinatorGroup || c.Map.Group(g.ID) == nil:
		case !r.complete(g):
			shards[g.ID] = Shard{Missing: "viewline plan shows the progress", Lost: r.isLost(g) && r.isEmpty(g)}
		case len(g.members) < size: // rule: TargetHasCopies
			shards[g.ID] = Shard{Missing: fmt.Sprintf("it has %d of %d; %s", len(g.members), size, addNode)}
		}
	}
	return shards
}
