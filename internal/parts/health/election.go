package health

// Election describes a replica that has become primary on a nearly full disk, and does not serve yet. The backends
// choose primaries without regard to the disk budget, so such a replica first offers the role to the other members.
type Election struct {
	// Age is the time since it became primary.
	Age Millis
	// Predecessor is the previous primary of the same members, or 0. It is not offered the role, because it has failed
	// or given way, and may be shutting down.
	Predecessor uint32
}

// offerRole returns the member to which a new primary hands over, or 0, and whether it still declines to serve. Unlike
// a serving primary, it needs no majority with room, because it has no term to lose.
func (c *comparison) offerRole() (successor uint32, declines bool) {
	if c.Election == nil || !c.Full || c.Election.Age >= 2*c.StallAfter {
		return 0, false
	}
	peers := filter(c.Peers, func(p Peer) bool { return p.Replica != c.Election.Predecessor })
	successor = c.best(filter(peers, func(p Peer) bool {
		return p.HasRoom && p.Able && p.Follows && c.maySucceed(p, "")
	}))
	// A member may need a moment to learn of the election, or to answer its first poll.
	candidates := c.Members - 1 - len(filter(peers, func(p Peer) bool { return !p.HasRoom }))
	if c.Election.Predecessor != 0 {
		candidates--
	}
	return successor, successor != 0 || (candidates > 0 && c.Election.Age < StallMin)
}
