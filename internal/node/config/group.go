package config

import (
	"cmp"
	"fmt"
	"net"
	"slices"
	"unicode/utf8"

	"github.com/viewline/viewline/internal/node/backend"
	"github.com/viewline/viewline/replication"
)

// groupConfig is the configuration of one group, from a layout or from a node's file.
type groupConfig struct {
	name                     string // for error messages
	backend, durability, log string
	members                  []Member
	// joinsAsWitness is set if the replica being configured joins as a witness.
	joinsAsWitness bool
	// growing is set if the members are only the first ones, to which the planner adds others.
	growing bool
}

// validate returns an error for the first invalid field, or nil.
func (g *groupConfig) validate() error {
	impl, err := backend.Lookup(g.backend)
	if err != nil {
		return err
	}
	if err := validateMembers(g.name, g.members); err != nil {
		return err
	}
	err = impl.Validate(&backend.Group{
		Name: g.name, Durability: g.durability, Log: g.log, Members: ReplicationMembers(g.members),
		JoinsAsWitness: g.joinsAsWitness,
	})
	if err != nil {
		return err
	}
	return g.validateDurability()
}

// validateDurability rejects a durability with which the crash of one replica would stop the group permanently.
func (g *groupConfig) validateDurability() error {
	if g.durability != "sync" && len(g.members) < 3 && !g.growing {
		return fmt.Errorf("%w: %s has %d replicas; durability %s needs 3, so that a crashed replica can recover from the others",
			ErrConfig, g.name, len(g.members), g.durability)
	}
	return nil
}

// MembersMin returns the smallest size of a group with a durability, where "" is the default.
func MembersMin(durability string) uint32 {
	if cmp.Or(durability, "sync") == "sync" {
		return 1
	}
	return 3
}

// ReplicationMembers converts members to the type of package replication.
func ReplicationMembers(members []Member) []replication.Member {
	converted := make([]replication.Member, len(members))
	for i, member := range members {
		converted[i] = replication.Member{ID: replication.ReplicaID(member.Replica), Address: member.Address, Witness: member.Witness}
	}
	return converted
}

func checkReplicaCount(group string, count int) error {
	if count < 1 || count > ReplicasMax {
		return fmt.Errorf("%w: %s has %d replicas, need 1 to %d", ErrConfig, group, count, ReplicasMax)
	}
	return nil
}

// validateMembers checks the members of one group. They need distinct addresses, because a process hosts at most one of them.
func validateMembers(group string, members []Member) error {
	if err := checkReplicaCount(group, len(members)); err != nil {
		return err
	}
	addresses := map[string]uint32{}
	for i, member := range members {
		if member.Replica == 0 || i > 0 && members[i-1].Replica >= member.Replica {
			return fmt.Errorf("%w: the replica ids of %s must be positive and ascending, and %d is not", ErrConfig, group, member.Replica)
		}
		if err := CheckAddress(member.Address); err != nil {
			return fmt.Errorf("%w: %s replica %d", err, group, member.Replica)
		}
		if other, taken := addresses[member.Address]; taken {
			return fmt.Errorf("%w: replicas %d and %d of %s both have address %s; a node can host only one replica of each group",
				ErrConfig, other, member.Replica, group, member.Address)
		}
		addresses[member.Address] = member.Replica
	}
	return nil
}

// CheckAddress returns an ErrConfig unless the address is a valid host:port.
func CheckAddress(address string) error {
	if _, port, err := net.SplitHostPort(address); err != nil || port == "" || port == "0" || !utf8.ValidString(address) {
		return fmt.Errorf("%w: address %q is not host:port", ErrConfig, address)
	}
	if len(address) > addressBytesMax {
		return fmt.Errorf("%w: address %.40q... has %d bytes; the limit is %d", ErrConfig, address, len(address), addressBytesMax)
	}
	return nil
}

// CheckMembers checks a proposed membership by the rules for a layout. Every member needs an address, so that a replica which
// learns of the change only through the log can reach the others.
func CheckMembers(c *NodeConfig, members []replication.Member) error {
	group := make([]Member, len(members))
	for i, member := range members {
		group[i] = Member{Replica: uint32(member.ID), Address: member.Address, Witness: member.Witness}
	}
	slices.SortStableFunc(group, func(a, b Member) int { return cmp.Compare(a.Replica, b.Replica) })
	proposed := c.group(group)
	proposed.growing = false
	return proposed.validate()
}

// WitnessOf returns the replica id of the witness among members, or 0.
func WitnessOf(members []Member) uint32 {
	for _, member := range members {
		if member.Witness {
			return member.Replica
		}
	}
	return 0
}
