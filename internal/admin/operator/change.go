package operator

import (
	"errors"
	"fmt"
	"slices"

	"github.com/viewline/viewline/internal/base/text/groupname"
)

// ErrChange means that a membership change is invalid. The message says why, and what to do. Nothing was changed.
var ErrChange = errors.New("operator: invalid membership change")

// Change describes a membership change.
type Change struct {
	// Add lists the addresses of the nodes of new replicas, which must be running. Remove lists the members to
	// remove.
	Add    []string
	Remove []uint32
	// AllowSameID allows a replica to be both removed and added: as a new incarnation, or with its data at a new address.
	AllowSameID bool
}

// moves reports whether a node belongs to a member that keeps its data but has a new address.
func (c *Change) moves(self EpochMember) bool {
	return c.AllowSameID && slices.Contains(c.Remove, self.Replica)
}

// plan returns the members of the next epoch. learners are the added replicas, as their own nodes describe them. known has the
// members' addresses as the rest of the cluster knows them; if these differ from the group's own, even a change to an identical
// membership has an effect.
func (c *Change) plan(now *Membership, learners []Membership, known []Member) ([]EpochMember, error) {
	next := slices.Clone(now.Members)
	for _, replica := range c.Remove {
		at := slices.IndexFunc(next, func(m EpochMember) bool { return m.Replica == replica })
		if at < 0 {
			return nil, fmt.Errorf("%w: replica %d is not a member of group %d (its members: %s)", ErrChange, replica, now.Group, idsOf(now.Members))
		}
		next = slices.Delete(next, at, at+1)
	}
	for i := range learners {
		self := learners[i].Self
		if err := c.checkLearner(now, &learners[i], c.Add[i]); err != nil {
			return nil, err
		}
		for _, other := range next {
			switch {
			case other.Replica == self.Replica:
				return nil, fmt.Errorf("%w: %s and %s are both replica %d, and only one of them can become a member; "+
					"create the other again in a new directory", ErrChange, other.Address, self.Address, self.Replica)
			case other.Address == self.Address:
				return nil, fmt.Errorf("%w: replicas %d and %d both advertise %s", ErrChange, other.Replica, self.Replica, self.Address)
			}
		}
		next = append(next, self)
	}
	slices.SortFunc(next, func(a, b EpochMember) int { return int(a.Replica) - int(b.Replica) })
	switch {
	case len(next) == 0:
		return nil, fmt.Errorf("%w: group %d would have no members", ErrChange, now.Group)
	case slices.Equal(next, now.Members) && !readdressed(next, known):
		for i := range learners {
			if advertised := learners[i].Self.Address; advertised != c.Add[i] {
				return nil, fmt.Errorf("%w: the node at %s still advertises %s: replace the old address everywhere in its node.toml, and restart it", ErrChange, c.Add[i], advertised)
			}
		}
		return nil, fmt.Errorf("%w: %s are already the members of group %d", ErrChange, idsOf(next), now.Group)
	}
	return next, nil
}

// readdressed reports whether one of the members has a different address than the known one.
func readdressed(members []EpochMember, known []Member) bool {
	return slices.ContainsFunc(members, func(m EpochMember) bool {
		return slices.ContainsFunc(known, func(k Member) bool { return k.Replica == m.Replica && k.Address != m.Address })
	})
}

// checkLearner returns an error if the replica at an address cannot become a member.
func (c *Change) checkLearner(now, learner *Membership, address string) error {
	self := learner.Self
	member, present := now.Member(self.Replica)
	switch {
	case learner.Cluster != now.Cluster:
		return fmt.Errorf("%w: the node at %s belongs to cluster %s, not %s: create it with viewline init --join", ErrChange, address, learner.Cluster, now.Cluster)
	case learner.Backend != now.Backend:
		return fmt.Errorf("%w: the node at %s was created with backend %s, but group %d uses %s: remove its directory, and create it again with viewline init --join",
			ErrChange, address, learner.Backend, now.Group, now.Backend)
	case present && self.Incarnation == member.Incarnation && c.moves(self):
		return nil
	case present && self.Incarnation == member.Incarnation && self.Address != member.Address:
		return fmt.Errorf("%w: the node at %s is replica %d, whose address was %s: viewline member replace --group %s %d %s",
			ErrChange, address, self.Replica, member.Address, groupname.Argument(now.Group), self.Replica, address)
	case present && self.Incarnation == member.Incarnation:
		return fmt.Errorf("%w: the node at %s is replica %d, which is already a member", ErrChange, address, self.Replica)
	case present && self.Incarnation < member.Incarnation:
		return fmt.Errorf("%w: the node at %s is an obsolete incarnation of replica %d: remove its directory, and create it again with viewline init --join",
			ErrChange, address, self.Replica)
	case present && !(c.AllowSameID && slices.Contains(c.Remove, self.Replica)):
		return fmt.Errorf("%w: the node at %s is a new incarnation of replica %d, which is a member: viewline member replace --group %s %d %s",
			ErrChange, address, self.Replica, groupname.Argument(now.Group), self.Replica, address)
	case !present && self.Replica <= now.Largest:
		return fmt.Errorf("%w: the node at %s is replica %d, the id of a former member, and ids are never reused: create it again with viewline init --join",
			ErrChange, address, self.Replica)
	case self.Address == "":
		return fmt.Errorf("%w: the node at %s advertises no address", ErrChange, address)
	}
	return nil
}

// Advice returns a hint for an operator about a valid change, or "".
func Advice(now, next []EpochMember) string {
	before, after := len(now), len(next)
	if after == 1 && before > 1 {
		return "a group of 1 tolerates no failure: it stops with its member, and no other copy of its data exists"
	}
	if after%2 == 0 && before != after {
		return fmt.Sprintf("a group of %d tolerates no more failures than a group of %d: prefer an odd number", after, after-1)
	}
	return ""
}

func idsOf(members []EpochMember) string {
	ids := make([]uint32, len(members))
	for i := range members {
		ids[i] = members[i].Replica
	}
	return listReplicas(ids)
}
