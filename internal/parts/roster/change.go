package roster

import "slices"

// Change is a set of edits that take effect together.
type Change struct {
	// Seen is the version of the roster on which the change is based.
	Seen uint64
	// Policy is nil if it does not change.
	Policy *Policy
	// Nodes are added or replaced.
	Nodes []Node
	// Assign adds assignments, Retire retires existing ones, and Drop forgets retired ones.
	Assign, Retire, Drop []Assignment
	// Tokens replace all tokens, unless there are none.
	Tokens []Token
}

// Empty reports whether the change has no edits.
func (c *Change) Empty() bool {
	return c.Policy == nil && len(c.Nodes)+len(c.Assign)+len(c.Retire)+len(c.Drop)+len(c.Tokens) == 0
}

// next returns a copy with the next version.
func (r *Roster) next() *Roster {
	return &Roster{
		Version: r.Version + 1, Policy: r.Policy, Nodes: slices.Clone(r.Nodes), Groups: slices.Clone(r.Groups), Assignments: slices.Clone(r.Assignments),
		Tokens: r.Tokens,
	}
}

// Apply returns the roster after a change. The caller compares Seen.
func (r *Roster) Apply(change Change) (*Roster, error) {
	next := r.next()
	if change.Policy != nil {
		next.Policy = *change.Policy
	}
	if len(change.Tokens) > 0 {
		next.Tokens = change.Tokens
	}
	for _, node := range change.Nodes {
		if known, _ := next.Node(node.ID); known.Removed {
			return nil, invalid("node %s was removed", node.ID)
		}
		next.Nodes = put(next.Nodes, node, compareNodes)
	}
	for _, a := range change.Assign {
		if _, exists := next.Assignment(a.Group, a.Replica); exists || a.Retired {
			return nil, invalid("replica %d of group %d is assigned already", a.Replica, a.Group)
		}
		group, _ := next.Group(a.Group)
		group.ID, group.LastReplica = a.Group, max(group.LastReplica, a.Replica)
		next.Groups, next.Assignments = put(next.Groups, group, compareGroups), put(next.Assignments, a, compareAssignments)
	}
	for _, a := range change.Retire {
		at, found := slices.BinarySearchFunc(next.Assignments, a, compareAssignments)
		if !found {
			return nil, invalid("replica %d of group %d is not assigned", a.Replica, a.Group)
		}
		next.Assignments[at].Retired = true
	}
	for _, a := range change.Drop {
		at, found := slices.BinarySearchFunc(next.Assignments, a, compareAssignments)
		if !found || !next.Assignments[at].Retired {
			return nil, invalid("replica %d of group %d is not retired", a.Replica, a.Group)
		}
		next.Assignments = slices.Delete(next.Assignments, at, at+1)
	}
	return next, next.Validate()
}

// AddShard returns the roster with a shard that has no assignments. The caller checks that its id is new.
func (r *Roster) AddShard(id uint32) (*Roster, error) {
	next := r.next()
	next.Groups = put(next.Groups, Group{ID: id}, compareGroups)
	return next, next.Validate()
}

// RemoveShard returns the roster in which a shard is removed, and all its assignments are retired.
func (r *Roster) RemoveShard(id uint32) (*Roster, error) {
	next := r.next()
	group, _ := next.Group(id)
	group.ID, group.Removed = id, true
	next.Groups = put(next.Groups, group, compareGroups)
	assignments := next.AssignmentsOf(id)
	for i := range assignments {
		assignments[i].Retired = true
	}
	return next, next.Validate()
}
