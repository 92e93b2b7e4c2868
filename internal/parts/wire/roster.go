package wire

import (
	"math"

	"github.com/viewline/viewline/internal/parts/roster"
	pb "github.com/viewline/viewline/proto/viewline/v1"
)

// The functions of this file accept any message. Package roster validates the results.

// Each converts the elements of a list.
func Each[From, To any](list []From, convert func(From) To) (converted []To) {
	for _, element := range list {
		converted = append(converted, convert(element))
	}
	return converted
}

// Roster converts a roster to its message.
func Roster(r *roster.Roster) *pb.Roster {
	return &pb.Roster{
		Version: r.Version, Policy: Policy(r.Policy), Nodes: Each(r.Nodes, RosterNode), Assignments: Each(r.Assignments, Assignment),
		Tokens: Each(r.Tokens, JoinToken),
		Groups: Each(r.Groups, func(g roster.Group) *pb.RosterGroup {
			return &pb.RosterGroup{Id: g.ID, LastReplica: g.LastReplica, Removed: g.Removed}
		}),
	}
}

// ParseRoster is the inverse of Roster.
func ParseRoster(m *pb.Roster) *roster.Roster {
	return &roster.Roster{
		Version: m.GetVersion(), Policy: ParsePolicy(m.GetPolicy()), Nodes: Each(m.GetNodes(), parseRosterNode),
		Assignments: Each(m.GetAssignments(), ParseAssignment), Tokens: Each(m.GetTokens(), ParseJoinToken),
		Groups: Each(m.GetGroups(), func(g *pb.RosterGroup) roster.Group {
			return roster.Group{ID: g.GetId(), LastReplica: g.GetLastReplica(), Removed: g.GetRemoved()}
		}),
	}
}

// RosterChange converts a change to its message.
func RosterChange(c roster.Change) *pb.RosterChange {
	m := &pb.RosterChange{
		Seen: c.Seen, Nodes: Each(c.Nodes, RosterNode), Assign: Each(c.Assign, Assignment), Retire: Each(c.Retire, Assignment), Drop: Each(c.Drop, Assignment),
		Tokens: Each(c.Tokens, JoinToken),
	}
	if c.Policy != nil {
		m.Policy = Policy(*c.Policy)
	}
	return m
}

// ParseRosterChange is the inverse of RosterChange.
func ParseRosterChange(m *pb.RosterChange) roster.Change {
	c := roster.Change{
		Seen: m.GetSeen(), Nodes: Each(m.GetNodes(), parseRosterNode), Assign: Each(m.GetAssign(), ParseAssignment),
		Retire: Each(m.GetRetire(), ParseAssignment), Drop: Each(m.GetDrop(), ParseAssignment), Tokens: Each(m.GetTokens(), ParseJoinToken),
	}
	if m.GetPolicy() != nil {
		policy := ParsePolicy(m.GetPolicy())
		c.Policy = &policy
	}
	return c
}

// Policy converts a policy to its message.
func Policy(p roster.Policy) *pb.RosterPolicy {
	return &pb.RosterPolicy{
		Mode: pb.PlanMode(p.Mode), Replicas: p.Replicas, DeadAfterMillis: p.DeadAfterMillis, Expect: p.Expect,
		Shards: pb.ShardMode(p.Shards),
	}
}

// ParsePolicy is the inverse of Policy.
func ParsePolicy(m *pb.RosterPolicy) roster.Policy {
	mode := roster.Mode(min(uint32(m.GetMode()), math.MaxUint8))
	return roster.Policy{
		Mode: mode, Replicas: m.GetReplicas(), DeadAfterMillis: m.GetDeadAfterMillis(), Expect: m.GetExpect(),
		Shards: roster.ShardMode(min(uint32(m.GetShards()), math.MaxUint8)),
	}
}

// RosterNode converts a node to its message.
func RosterNode(n roster.Node) *pb.RosterNode {
	return &pb.RosterNode{
		Id: uint64(n.ID), Address: n.Address, Zone: n.Zone, Draining: n.Draining, Displaced: n.Displaced, Removed: n.Removed,
		HeldUntilMillis: n.HeldUntilMillis, Dead: n.Dead,
	}
}

func parseRosterNode(m *pb.RosterNode) roster.Node {
	return roster.Node{
		ID: roster.NodeID(m.GetId()), Address: m.GetAddress(), Zone: m.GetZone(), Draining: m.GetDraining(), Displaced: m.GetDisplaced(),
		Removed: m.GetRemoved(), HeldUntilMillis: m.GetHeldUntilMillis(), Dead: m.GetDead(),
	}
}

// Assignment converts an assignment to its message.
func Assignment(a roster.Assignment) *pb.Assignment {
	return &pb.Assignment{Group: a.Group, Replica: a.Replica, Incarnation: a.Incarnation, Node: uint64(a.Node), Retired: a.Retired}
}

// ParseAssignment is the inverse of Assignment.
func ParseAssignment(m *pb.Assignment) roster.Assignment {
	return roster.Assignment{
		Group: m.GetGroup(), Replica: m.GetReplica(), Incarnation: m.GetIncarnation(), Node: roster.NodeID(m.GetNode()), Retired: m.GetRetired(),
	}
}

// JoinToken converts a token to its message.
func JoinToken(t roster.Token) *pb.JoinToken {
	return &pb.JoinToken{Id: t.ID, Key: []byte(t.Key), ExpiresMillis: t.ExpiresMillis, Revoked: t.Revoked}
}

// ParseJoinToken is the inverse of JoinToken.
func ParseJoinToken(m *pb.JoinToken) roster.Token {
	return roster.Token{ID: m.GetId(), Key: string(m.GetKey()), ExpiresMillis: m.GetExpiresMillis(), Revoked: m.GetRevoked()}
}
