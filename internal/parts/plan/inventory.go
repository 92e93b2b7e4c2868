package plan

import "github.com/viewline/viewline/internal/parts/roster"

// Inventory decides, on a node, which replicas to create and delete.
type Inventory struct{}

// NewInventory returns an Inventory.
func NewInventory() Inventory { return Inventory{} }

// Tasks returns the assignments that need work, at most one for each group: the node deletes a retired one, and creates
// any other. replicas are as in the node's Report. The node must durably record a replica there before it opens it, and
// must record a retired one as deleted even if it never created it.
//
// The assignments may be arbitrarily old, because a replaced primary of the coordinator may have sent them.
func (i Inventory) Tasks(replicas []Replica, assignments []roster.Assignment) (tasks []roster.Assignment) {
	for _, a := range assignments {
		if len(tasks) > 0 && tasks[len(tasks)-1].Group == a.Group {
			continue
		}
		switch last := replicaOf(replicas, a.Group); {
		case last.Damaged && a.Replica > last.Replica && !a.Retired:
			tasks = append(tasks, a)
		case last.Present:
			if last.Replica == a.Replica && a.Retired {
				tasks = append(tasks, a)
			}
		case a.Replica <= last.Replica: // rule: CreateOnce
		default:
			tasks = append(tasks, a)
		}
	}
	return tasks // rule: DeleteOnlyRetired
}
