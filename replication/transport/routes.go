package transport

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net"
	"strings"
)

// addressBytesMax bounds the address in a handshake.
const addressBytesMax = 255

// unknownPeersMax bounds the unknown replicas of one group that may send: learners, and members of an epoch that this
// node does not know yet.
const unknownPeersMax = 64

// routeTable has the addresses of the other replicas of a group. Frames are accepted from every replica that has a
// return address: from the contacts named by Reach, and from unknown peers that advertise an address in their
// handshake, while that stream is open.
type routeTable struct {
	// contacts are the replicas from Reach, or at first from the configuration, with their addresses; empty where
	// none is known.
	contacts map[uint32]string
	unknown  map[uint32]*unknownPeer
	// reached and locations are the last arguments of Reach and Locate.
	reached, locations map[uint32]string
}

// unknownPeer is a replica that sends to this one without being a contact.
type unknownPeer struct {
	address string // from the newest handshake
	streams int    // open streams
}

// checkAddress refuses addresses that cannot be reached over the network. Other forms are fine for a member's
// configured address, such as a named port, or no host for this machine.
func checkAddress(address string) error {
	host, port, err := net.SplitHostPort(address)
	if err != nil || len(address) > addressBytesMax || host == "unix" || strings.Contains(address, "/") || port == "" || port == "0" {
		return fmt.Errorf("%w: not HOST:PORT: %.64q", ErrOptions, address)
	}
	return nil
}

// Reach sets the replicas that can be reached, with their addresses. It replaces the previous set and the
// configuration. For an empty address, the configured one is used, or the one in the replica's own handshake;
// Locate and Local.Detours take precedence. Connections to other replicas are closed. The next Send to an unknown peer
// reopens its connection.
func (g *Group) Reach(addresses map[uint32]string) {
	g.routesMu.Lock()
	defer g.routesMu.Unlock()
	g.routes.reached = maps.Clone(addresses)
	g.connect()
}

// Locate sets the addresses of replicas whose processes are known to run there, in place of those from Reach. It
// replaces the previous set. From the first call on, the frames of a replica whose address is known are accepted only
// from a node that advertises that address, or a later incarnation. So a copy of a replica cannot act in its name.
func (g *Group) Locate(addresses map[uint32]string) {
	g.routesMu.Lock()
	defer g.routesMu.Unlock()
	if !maps.Equal(addresses, g.routes.locations) {
		g.routes.locations = maps.Clone(addresses)
		g.connect()
	}
	g.located.Store(true)
}

// connect makes the connections agree with the route table. The caller holds routesMu.
func (g *Group) connect() {
	contacts, members := map[uint32]string{}, map[uint32]string{}
	maps.Copy(members, g.routes.locations)
	for replica, address := range g.routes.reached {
		address = cmp.Or(g.routes.locations[replica], address, g.configured[replica])
		members[replica] = address
		if replica != g.local.Replica {
			contacts[replica] = g.detour(replica, address)
		}
	}
	g.routes.contacts = contacts
	before, after := *g.peers.Load(), map[uint32]*peer{}
	for replica, address := range contacts {
		if address != "" {
			g.open(after, replica, address)
		}
	}
	g.peers.Store(&after)
	g.members.Store(&members)
	for _, p := range before {
		g.transport.release(p) // not the last use if it is in both
	}
}

// detour returns the address at which this node reaches a replica with the given address.
func (g *Group) detour(replica uint32, address string) string {
	if elsewhere := g.local.Detours[replica]; elsewhere != "" {
		return elsewhere
	}
	return address
}

// open adds the connection to a replica, if it has a usable address.
func (g *Group) open(conns map[uint32]*peer, replica uint32, address string) {
	p, err := g.transport.acquire(address)
	if errors.Is(err, ErrClosed) {
		return
	}
	if err != nil {
		g.transport.notices.warn("cannot connect to a replica", "address", address, "group", g.local.Group, "replica", replica, "error", err)
		return
	}
	conns[replica] = p
}

// route returns the connection to a replica, or nil. The connection to an unknown peer is opened on first use.
func (g *Group) route(replica uint32) *peer {
	if p := (*g.peers.Load())[replica]; p != nil {
		return p
	}
	g.routesMu.Lock()
	defer g.routesMu.Unlock()
	s := g.routes.unknown[replica]
	if p := (*g.peers.Load())[replica]; p != nil || s == nil {
		return p
	}
	after := maps.Clone(*g.peers.Load())
	g.open(after, replica, g.detour(replica, s.address))
	g.peers.Store(&after)
	return after[replica]
}

// accepts reports whether frames from a replica on this stream are accepted, and registers an unknown peer or a later
// incarnation.
func (g *Group) accepts(from *inboundStream, replica uint32) bool {
	if g.isLaterIncarnation(from, replica) {
		g.addRejoined(from, replica)
	}
	switch {
	case (*g.peers.Load())[replica] != nil, from.unknownPeers[groupReplica{g, replica}]:
		return true
	case from.address == "" || replica == g.local.Replica || replica == 0:
		return false
	}
	g.routesMu.Lock()
	defer g.routesMu.Unlock()
	s := g.routes.unknown[replica]
	if s == nil {
		if len(g.routes.unknown) >= unknownPeersMax {
			return false
		}
		s = &unknownPeer{}
		g.routes.unknown[replica] = s
	}
	s.address = from.address
	s.streams++
	from.unknownPeers[groupReplica{g, replica}] = true
	return true
}

// isKnown reports whether a replica is a contact with a connection, or an unknown peer with an open stream.
func (g *Group) isKnown(replica uint32) bool {
	if (*g.peers.Load())[replica] != nil {
		return true
	}
	g.routesMu.Lock()
	defer g.routesMu.Unlock()
	return g.routes.unknown[replica] != nil
}

// groupReplica identifies a remote replica as seen by one local Group.
type groupReplica struct {
	group   *Group
	replica uint32
}

// releasePeers unregisters the unknown peers and later incarnations of a closed stream, and closes the connections to
// them.
func (from *inboundStream) releasePeers() {
	for m := range from.unknownPeers {
		m.group.releaseUnknown(m.replica)
	}
	for m := range from.rejoined {
		m.group.releaseRejoined(from, m.replica)
	}
}

func (g *Group) releaseUnknown(replica uint32) {
	g.routesMu.Lock()
	defer g.routesMu.Unlock()
	s := g.routes.unknown[replica]
	s.streams--
	if s.streams > 0 {
		return
	}
	delete(g.routes.unknown, replica)
	p := (*g.peers.Load())[replica]
	if g.routes.contacts[replica] != "" || p == nil {
		return
	}
	after := maps.Clone(*g.peers.Load())
	delete(after, replica)
	g.peers.Store(&after)
	g.transport.release(p)
}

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
	for replica := range incarnations {
		incarnations[replica] += g.local.FirstIncarnation
	}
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
	after[replica] = now
	if now == nil {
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
	delete(r.streams, from)
	if len(r.streams) == 0 {
		g.setRejoined(replica, nil)
	}
}
