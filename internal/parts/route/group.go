package route

import (
	"cmp"
	"errors"
	"slices"
	"time"

	"github.com/viewline/viewline/internal/base/timeouts"
	"github.com/viewline/viewline/internal/parts/route/gate"
	pb "github.com/viewline/viewline/proto/viewline/v1"
)

// group is a group of replicas, with the requests that wait for it. It does no I/O and has no clock.
//
// It chooses the known primary unless that is suspected, and otherwise tries the members round-robin, since one of them
// is the primary or knows it. The known primary is replaced only by one with a higher (epoch, view), so delayed
// messages are harmless.
type group struct {
	id uint32
	// members are the addresses of the replicas that can be primary in epoch. Witnesses are never contacted.
	epoch   uint64
	members []string
	primary Primary
	// suspected is set if the known primary did not respond or denies being the primary.
	suspected bool
	// cursor is the next member to try while no primary is known.
	cursor int

	// calls and bytes are the number and the size of its requests in the Router's table.
	calls, bytes int
	// Queued requests are in ends if they end a transaction, in watches if they are long polls, and otherwise in
	// others.
	ends, watches, others queue
	// held holds back the further requests of a lane that has too many in flight, oldest transaction first. Invariant:
	// a request of that lane is in flight or in others, and its completion releases them.
	held   map[string]*queue
	heldAt string // the address of the node that has those requests
	// onHeld has the observers of Call.OnHeld that are due.
	onHeld []HoldObserver
	// node has been the destination of the queued requests since the time moved. It is nil if the queues are empty.
	node  *node
	moved int64

	// replicas are the individual members, for reads that any replica may serve; see nearest. replicasOf are the
	// addresses that they were built from. single is set in the one-member group of such a replica.
	replicas   []*replica
	replicasOf []string
	single     *replica

	estimator rttEstimator
	gate      gate.Gate
	gateTicks bool // see Router.tick
	// silentSince is when the group's oldest unanswered period began, or 0 if it is responding.
	silentSince int64
	// answeredAt is the time of the last response if other requests have been pending ever since, and otherwise 0.
	answeredAt int64
	// servedAt is when a primary last served a request. servedBy has been doing so since servedSince.
	servedAt, servedSince int64
	servedBy              *node
	// denier is the primary whose address has denied that role since deniedSince.
	denier      Primary
	deniedSince int64
}

// setMembers stores the members of an epoch, unless a later epoch is known. It returns whether they have changed. A
// primary of an earlier epoch is forgotten together with the members that have left.
func (g *group) setMembers(epoch uint64, members []Member) bool {
	if epoch < g.epoch {
		return false
	}
	var addresses []string
	for _, member := range members {
		if !member.Witness {
			addresses = append(addresses, member.Address)
		}
	}
	g.epoch = epoch
	if g.primary.Epoch < epoch && !slices.Contains(addresses, g.primary.Address) {
		g.primary.Address, g.primary.Replica, g.suspected = "", 0, false
	}
	if slices.Equal(g.members, addresses) {
		return false
	}
	g.members, g.cursor = addresses, 0
	return true
}

// choose returns the address to contact, or "" if there is none.
func (g *group) choose() string {
	switch {
	case g.hasPrimary() || len(g.members) == 0:
		return g.primary.Address
	default:
		return g.members[g.cursor]
	}
}

// hasPrimary reports whether the group has a known primary that is not suspected.
func (g *group) hasPrimary() bool { return g.primary.Address != "" && !g.suspected }

// learn stores a primary reported by the coordinator. It returns true if that is new: its (epoch, view) is higher
// than the known one, or it is the first primary known for that view. A primary reports itself once it serves, so the
// first report also ends a suspicion of a primary that a redirect had named before it was ready.
func (g *group) learn(primary Primary) bool {
	if primary.Address == "" || primary.Epoch < g.epoch || g.compare(primary.Epoch, primary.View) > 0 {
		return false
	}
	if g.compare(primary.Epoch, primary.View) == 0 && g.primary.Address != "" {
		if g.primary.Address != primary.Address || g.primary == primary {
			return false
		}
		if !g.suspected {
			g.primary = primary // now the replica number is known too
			return false
		}
	}
	g.primary, g.suspected = primary, false
	return true
}

// redirected handles a not-primary error, which has an epoch, a view, and possibly the address of that view's primary.
// It returns the address if it is recent enough, and whether the view is newer than the known one.
func (g *group) redirected(from string, announced Primary) (redirect string, update bool) {
	g.failed(from)
	known := g.compare(announced.Epoch, announced.View)
	if announced.Address == "" || announced.Address == from || announced.Epoch < g.epoch || known > 0 {
		return "", false
	}
	if known == 0 && (g.hasPrimary() || announced.Address == g.primary.Address) {
		g.suspected = false
		return g.primary.Address, false
	}
	announced.Group = g.primary.Group
	g.primary, g.suspected = announced, false
	return announced.Address, known < 0
}

// failed records that an address is unreachable or not serving. Many requests often fail together; only the first moves
// the cursor, because the address is then no longer the chosen one.
func (g *group) failed(address string) {
	if address != g.choose() {
		return
	}
	g.suspected = true
	if len(g.members) > 0 && g.members[g.cursor] == address {
		g.cursor = (g.cursor + 1) % len(g.members)
	}
}

// served records a response that only a primary sends. It counts only while no primary is known, because the response
// may predate the announcement of the next primary. It returns whether the primary has changed.
func (g *group) served(address string) bool {
	if g.hasPrimary() {
		return false
	}
	g.suspected = false
	if g.primary.Address == address {
		return false
	}
	g.primary.Address = address
	g.primary.Replica = 0
	return true
}

// compare compares the known (epoch, view) with another one; the result is negative if the other is newer.
func (g *group) compare(epoch, view uint64) int {
	switch {
	case g.primary.Epoch != epoch && g.primary.Epoch < epoch, g.primary.Epoch == epoch && g.primary.View < view:
		return -1
	case g.primary.Epoch == epoch && g.primary.View == view:
		return 0
	default:
		return 1
	}
}

// observe updates the group after an event of a request. It returns the redirect to follow, if any, and whether a
// newer view or another primary became known.
func (g *group) observe(e event) (redirect string, update bool) {
	switch e.kind {
	case eventRejected:
		switch e.refusal.Code {
		case pb.Code_CODE_NOT_PRIMARY:
			return g.redirected(e.address, Primary{Epoch: e.refusal.Epoch, View: e.refusal.View, Address: e.refusal.PrimaryAddress})
		case pb.Code_CODE_UNAVAILABLE, pb.Code_CODE_UNKNOWN_GROUP:
			g.failed(e.address)
		default:
			g.silentSince = 0
		}
	case eventResponse:
		g.silentSince = 0
		if !e.anywhere {
			return "", g.served(e.address)
		}
	case eventBroken, eventNoStream:
		g.failed(e.address)
	case eventTimeout, eventDeadline:
		if e.silent {
			g.failed(e.address)
		}
	case eventClosed:
	}
	return "", false
}

// noteDenial returns for how long the primary's address has denied that role, although the other members keep naming
// it. That lasts if an outdated host name has led the stream to another node. It must precede observe.
func (g *group) noteDenial(e event, now int64) time.Duration {
	if e.address != g.primary.Address || e.anywhere {
		return 0
	}
	if !errors.Is(e.err, ErrNotPrimary) && !errors.Is(e.err, ErrUnknownGroup) {
		g.denier = Primary{}
		return 0
	}
	if g.suspected && len(g.members) > 1 { // nobody has named it since its last denial
		return 0
	}
	if g.denier != g.primary {
		g.denier, g.deniedSince = g.primary, now
	}
	return time.Duration(now - g.deniedSince)
}

// noteServed records a response of the primary. It must precede observe.
func (g *group) noteServed(by *node, now int64) {
	if g.servedBy != by || g.unreachable(now) {
		g.servedBy, g.servedSince = by, now
	}
	g.servedAt = now
}

// backOff raises the timeout after a request in flight has exceeded it. If the same primary has served others
// meanwhile, it is slow rather than down.
func (g *group) backOff(q *request, now int64) {
	g.estimator.backOff(q.enqueued, now)
	if g.servedBy == q.node && g.servedAt > q.written {
		g.estimator.hold(now)
	}
}

// unreachable reports whether the group has left its requests unanswered for timeouts.Unreachable.
func (g *group) unreachable(now int64) bool {
	return g.silentSince != 0 && now-g.silentSince >= int64(timeouts.Unreachable)
}

// hasQueued reports whether a request is ready to be sent.
func (g *group) hasQueued() bool { return g.first() != nil }

func (g *group) first() *request { return cmp.Or(g.ends.first, g.others.first, g.watches.first) }

// silent reports whether a node that did not respond to a request in time should be suspected: the request was sent
// long enough ago, and the node has sent nothing since.
func silent(waited, sinceHeard time.Duration) bool {
	return waited >= timeouts.Suspect && sinceHeard >= waited
}

// stalledAt returns when to close a stream that has had an unanswered request since pendingSince and last received data
// at heard. A stream that was idle before the request gets the full timeout.
func stalledAt(pendingSince, heard, timeout int64) int64 { return max(pendingSince, heard) + timeout }
