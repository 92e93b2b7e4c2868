package server

import (
	"fmt"

	"github.com/viewline/viewline/internal/server/backend"
	"github.com/viewline/viewline/replication"
)

// groupConfig is the configuration of one group, from a layout or from a node's file.
type groupConfig struct {
	name                     string // for error messages
	backend, durability, log string
	leases                   *bool
	members                  []Member
	// witness: a new replica is configured as a witness.
	witness bool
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
		Name: g.name, Durability: g.durability, Log: g.log, Leases: g.leases, Members: replicationMembers(g.members), JoinsAsWitness: g.witness,
	})
	if err != nil {
		return err
	}
	return g.validateDurability()
}

// validateDurability refuses a durability under which the crash of a single replica would stop the group for good.
func (g *groupConfig) validateDurability() error {
	if g.durability != "sync" && len(g.members) < 3 {
		return fmt.Errorf("%w: %s has %d replicas; durability %s needs 3, so that those that crash can recover from the others",
			ErrConfig, g.name, len(g.members), g.durability)
	}
	return nil
}

// replicationMembers converts members to the type of package replication.
func replicationMembers(members []Member) []replication.Member {
	converted := make([]replication.Member, len(members))
	for i, member := range members {
		converted[i] = replication.Member{ID: replication.ReplicaID(member.Replica), Address: member.Address, Witness: member.Witness}
	}
	return converted
}
