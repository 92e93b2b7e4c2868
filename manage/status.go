package manage

import (
	"slices"
	"strings"
	"time"

	"github.com/viewline/viewline/internal/parts/roster"
	pb "github.com/viewline/viewline/proto/viewline/v1"
)

// Status describes the nodes of a cluster, and the work of its planner.
type Status struct {
	Policy Policy `json:"policy"`
	// Expect is the number of nodes for which a new cluster waits before it serves clients, or 0 once it has formed.
	Expect int `json:"expect"`
	// Nodes are in the order of their addresses. A removed node is listed until its replicas are replaced.
	Nodes []Node `json:"nodes"`
	// Steps are in order of priority.
	Steps []Step `json:"steps"`
	// Incomplete lists the groups that lack a primary, or a healthy member that the policy and the number of nodes allow. The
	// coordinator is group 0.
	Incomplete []uint32 `json:"incomplete_groups"`
	// ShardsNote says, for people, why AutoShards has no step.
	ShardsNote string `json:"shards_note,omitempty"`
}

// Mode limits what the planner does.
type Mode string

// The modes.
const (
	// Off only follows nodes to new addresses.
	Off Mode = "off"
	// Repair also replaces lost replicas, resizes groups and drains nodes.
	Repair Mode = "repair"
	// On also spreads replicas over zones and nodes, and moves primaries off overloaded nodes.
	On Mode = "on"
)

// ShardMode says who adds shards and moves slots.
type ShardMode string

// The values of ShardMode.
const (
	// ManualShards changes shards only on command.
	ManualShards ShardMode = "manual"
	// AutoShards adds shards as nodes join, and keeps their bytes even. It works only in the mode On.
	AutoShards ShardMode = "auto"
)

// Policy holds the settings of the planner.
type Policy struct {
	Mode Mode `json:"mode"`
	// Replicas is the size of every group: 1, 3, 5 or 7.
	Replicas int `json:"replicas"`
	// DeadAfter is how long a node is suspect before its replicas are replaced, from one second to 30 days.
	DeadAfter time.Duration `json:"dead_after_ns"`
	// Shards is empty until it is first set, which is like ManualShards.
	Shards ShardMode `json:"shards,omitempty"`
}

// Health is what the failure detector believes about a node.
type Health string

// The values of Health.
const (
	// Unknown lasts for a few seconds after the coordinator's primary has changed.
	Unknown Health = "unknown"
	Up      Health = "up"
	// Suspect nodes have missed their heartbeats. They get no new replicas.
	Suspect Health = "suspect"
	// Dead nodes have their replicas replaced.
	Dead Health = "dead"
)

// Node describes a node.
type Node struct {
	// ID has 16 hexadecimal digits.
	ID       string `json:"id"`
	Address  string `json:"address"`
	Zone     string `json:"zone"`
	Health   Health `json:"health"`
	Draining bool   `json:"draining"`
	// Displaced is set if another node has taken its address.
	Displaced bool `json:"displaced"`
	Removed   bool `json:"removed"`
	// HeldUntil is zero unless the node is held.
	HeldUntil time.Time `json:"held_until,omitzero"`
	// Replicas counts those that are or may become members, or are not deleted yet. A draining node without any can be
	// switched off.
	Replicas  int `json:"replicas"`
	Primaries int `json:"primaries"`
	// Load is the requests per second that its primaries serve.
	Load uint64 `json:"load"`
	// Bytes is the size of the keys and newest values of its shards, in memory or on disk.
	Bytes uint64 `json:"bytes"`
	// DataBytes is the live data of its replicas, and MemoryBytes the memory available to them, or 0 if that is unknown.
	DataBytes   uint64 `json:"data_bytes"`
	MemoryBytes uint64 `json:"memory_bytes"`
	// Problem says what is wrong with the node's disk or network, or why it cannot carry out a step.
	Problem string `json:"problem,omitempty"`
}

// StepState is the progress of a step.
type StepState string

// The values of StepState.
const (
	Running StepState = "running"
	// Queued steps wait for running ones.
	Queued StepState = "queued"
	// Blocked steps wait for a node or an operator.
	Blocked StepState = "blocked"
)

// Step describes the planner's work on one group.
type Step struct {
	Group uint32 `json:"group"`
	// Goal is a word such as repair, grow, drain or balance, and Detail is a text. Both are for people.
	Goal   string    `json:"goal"`
	State  StepState `json:"state"`
	Detail string    `json:"detail"`
}

// Node returns the node with an id or an address, or nil. Of several nodes with an address, it prefers the one that has it now.
func (s *Status) Node(name string) (found *Node) {
	for i := range s.Nodes {
		if n := &s.Nodes[i]; (n.Address == name || strings.EqualFold(n.ID, name)) && (found == nil || found.Removed || found.Displaced && !n.Removed) {
			found = n
		}
	}
	return found
}

// Settled reports whether the cluster serves, all groups are complete, and no step is left, apart from those that
// only ask for more nodes or zones.
func (s *Status) Settled() bool {
	return s.Expect == 0 && len(s.Incomplete) == 0 && !slices.ContainsFunc(s.Steps, func(step Step) bool {
		return step.State != Blocked || !slices.Contains([]string{"grow", "zones", "shards"}, step.Goal)
	})
}

// word returns the name of an enum value without its prefix, in lower case.
func word(value interface{ String() string }) string {
	name := value.String()
	return strings.ToLower(name[strings.LastIndexByte(name, '_')+1:])
}

func parseStatus(m *pb.NodesResponse) *Status {
	policy := m.GetPolicy()
	s := &Status{
		Policy: Policy{Mode: Mode(word(policy.GetMode())), Replicas: int(policy.GetReplicas()), DeadAfter: time.Duration(policy.GetDeadAfterMillis()) * time.Millisecond},
		Expect: int(policy.GetExpect()), Nodes: []Node{}, Steps: []Step{}, Incomplete: append([]uint32{}, m.GetIncompleteGroups()...),
		ShardsNote: m.GetShardsNote(),
	}
	if mode := policy.GetShards(); mode != pb.ShardMode_SHARD_MODE_UNSPECIFIED {
		s.Policy.Shards = ShardMode(word(mode))
	}
	for _, summary := range m.GetNodes() {
		n := summary.GetNode()
		node := Node{
			ID: roster.NodeID(n.GetId()).String(), Address: n.GetAddress(), Zone: n.GetZone(), Health: Health(word(summary.GetHealth())),
			Draining: n.GetDraining(), Displaced: n.GetDisplaced(), Removed: n.GetRemoved(), Replicas: int(summary.GetReplicas()),
			Primaries: int(summary.GetPrimaries()), Load: summary.GetLoad(), DataBytes: summary.GetDataBytes(), MemoryBytes: summary.GetMemoryBytes(),
			Problem: summary.GetProblem(), Bytes: summary.GetLogicalBytes(),
		}
		if summary.GetHealth() == pb.NodeHealth_NODE_HEALTH_UNSPECIFIED {
			node.Health = Unknown
		}
		if until := n.GetHeldUntilMillis(); until != 0 {
			node.HeldUntil = time.UnixMilli(int64(until)).UTC()
		}
		s.Nodes = append(s.Nodes, node)
	}
	for _, step := range m.GetSteps() {
		s.Steps = append(s.Steps, Step{Group: step.GetGroup(), Goal: step.GetGoal(), State: StepState(word(step.GetState())), Detail: step.GetDetail()})
	}
	return s
}
