package route

import (
	"maps"
	"slices"

	pb "github.com/viewline/viewline/proto/viewline/v1"
)

// updatePrimaries applies the coordinator's updates about primaries.
func (r *Router) updatePrimaries(primaries []*pb.Primary) {
	r.mu.Lock()
	defer r.unlock()
	for _, wire := range primaries {
		g := r.groups[wire.GetGroup()]
		if g != nil && g.learn(Primary{
			Group: wire.GetGroup(), Epoch: wire.GetEpoch(), View: wire.GetView(), Replica: wire.GetReplica(), Address: wire.GetAddress(),
		}) {
			r.resume(g)
		}
	}
	r.evictNodes(idleMax)
}

// updateMap replaces the map if the new one has a higher version. From other maps it takes only the members of later
// epochs, because a coordinator that was forced to restart with partial data may reuse version numbers.
func (r *Router) updateMap(m *Map) {
	r.mu.Lock()
	old := r.current.Load()
	newer := old == nil || old.Version < m.Version
	for _, id := range slices.Sorted(maps.Keys(m.groups)) {
		known, g := m.groups[id], r.groups[id]
		if g == nil && newer {
			g = &group{id: id}
			r.groups[id] = g
		}
		if g != nil && (newer || known.epoch > g.epoch) && g.setMembers(known.epoch, known.members) {
			r.resume(g)
		}
	}
	if newer {
		for _, id := range slices.Sorted(maps.Keys(r.groups)) {
			if g := r.groups[id]; m.groups[id] == nil {
				delete(r.groups, id)
				r.dropGroup(g)
			}
		}
		r.current.Store(m)
	}
	r.unlock()
	r.once.Do(func() { close(r.opened) })
}

// dropGroup fails the unsent requests of a group that no longer exists.
func (r *Router) dropGroup(g *group) {
	for _, q := range slices.Clone(r.table) {
		if q.group == g && q.node == nil {
			r.withdraw(q)
			r.enqueue(q)
		}
	}
}

// updateCoordinator stores the coordinator's own members, which may be of a later epoch than those in the map: a
// removed replica knows its successors, but receives no new maps.
func (r *Router) updateCoordinator(known *membership) {
	r.mu.Lock()
	defer r.unlock()
	if g := r.groups[CoordinatorGroup]; g.setMembers(known.epoch, known.members) {
		r.resume(g)
	}
}

// coordinators returns the addresses of the coordinator's members, and their epoch.
func (r *Router) coordinators() (epoch uint64, addresses []string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	g := r.groups[CoordinatorGroup]
	return g.epoch, g.members // the slice is immutable
}
