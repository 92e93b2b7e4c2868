package transport

import "maps"

// A replica that has lost its disk rejoins with a larger incarnation, perhaps on another machine. Until its group has
// committed that change, the group knows only the old address. So messages to the replica are also sent to the new
// incarnation, at the address in its handshake. Messages to the member's own incarnation go only to the member's
// address: a process at another address may be a clone (clones.go).

// rejoinedPeer is a later incarnation of a contact. It is tracked while it has an open stream.
type rejoinedPeer struct {
	incarnation uint64
	address     string
	conn        *peer
	streams     map[*inboundStream]struct{} // its open streams
}

// SetIncarnations sets the incarnations of the replicas given to Reach. Messages to these replicas are also sent to any
// later incarnation, at the address in its handshake. That does not apply to replicas that are missing from the map.
func (g *Group) SetIncarnations(incarnations map[uint32]uint64) {
	incarnations = maps.Clone(incarnations)
	g.routesMu.Lock()
	defer g.routesMu.Unlock()
	g.incarnations.Store(&incarnations)
	for replica, r := range *g.rejoined.Load() {
		if known, tracked := incarnations[replica]; !tracked || known >= r.incarnation {
			g.setRejoined(replica, nil)
		}
	}
}

// isLaterIncarnation reports whether a stream comes from a later incarnation of a contact, and advertises an address.
func (g *Group) isLaterIncarnation(from *inboundStream, replica uint32) bool {
	known, tracked := (*g.incarnations.Load())[replica]
	return tracked && from.address != "" && from.replicas[replicaKey{g.local.Group, replica}].incarnation > known
}

// addRejoined opens the connection to a later incarnation. Only the latest one has a connection.
func (g *Group) addRejoined(from *inboundStream, replica uint32) {
	if from.rejoined[groupReplica{g, replica}] {
		return
	}
	from.rejoined[groupReplica{g, replica}] = true
	g.routesMu.Lock()
	defer g.routesMu.Unlock()
	incarnation, before := from.replicas[replicaKey{g.local.Group, replica}].incarnation, (*g.rejoined.Load())[replica]
	switch {
	case !g.isLaterIncarnation(from, replica) || before != nil && before.incarnation > incarnation:
		return
	case before != nil && before.incarnation == incarnation && before.address == from.address:
		before.streams[from] = struct{}{}
		return
	}
	conn, err := g.transport.acquire(g.detour(replica, from.address))
	if err != nil {
		return // the transport is closed, or the address is invalid
	}
	g.setRejoined(replica, &rejoinedPeer{incarnation: incarnation, address: from.address, conn: conn, streams: map[*inboundStream]struct{}{from: {}}})
}

// setRejoined sets or, with nil, removes a later incarnation. The caller holds routesMu.
func (g *Group) setRejoined(replica uint32, now *rejoinedPeer) {
	after := maps.Clone(*g.rejoined.Load())
	before := after[replica]
	if after[replica] = now; now == nil {
		delete(after, replica)
	}
	g.rejoined.Store(&after)
	if before != nil {
		g.transport.release(before.conn)
	}
}

// releaseRejoined forgets a later incarnation after its last stream has ended.
func (g *Group) releaseRejoined(from *inboundStream, replica uint32) {
	g.routesMu.Lock()
	defer g.routesMu.Unlock()
	r := (*g.rejoined.Load())[replica]
	if r == nil {
		return
	}
	if delete(r.streams, from); len(r.streams) == 0 {
		g.setRejoined(replica, nil)
	}
}
