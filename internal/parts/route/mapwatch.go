package route

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/viewline/viewline/internal/base/env"
	"github.com/viewline/viewline/internal/base/text/groupname"
	"github.com/viewline/viewline/internal/parts/access/certs"
	"github.com/viewline/viewline/internal/parts/access/forward"
	"github.com/viewline/viewline/internal/parts/wire"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
)

// watchMap subscribes to the coordinator's map updates until the Router is closed.
func (r *Router) watchMap() {
	w := &mapWatcher{}
	w.setAddresses(nil, r.options.Coordinators)
	for r.ctx.Err() == nil {
		address := w.next(time.Duration(r.now()))
		moved, err := r.subscribe(w, address, false)
		if certs.HasCause(err, certs.ErrPeerAddress) && r.mayBeAlias(address) {
			moved, err = r.subscribe(w, address, true)
		}
		if !moved && r.ctx.Err() == nil {
			r.options.Logger.Debug("map subscription ended", "node", address, "error", err)
			if !r.recordProbe(address, err) {
				return
			}
		}
		if r.current.Load() != nil && r.ctx.Err() == nil {
			r.streamEnded(w, address, err)
		}
		_ = env.Sleep(r.ctx, r.env, w.ended(address, moved, time.Duration(r.now()), r.redial, r.random()))
	}
}

// SettledMap waits for at most settleTimeout, and for one in settleTimeShares of the time until its context's deadline.
const (
	settleTimeout    = time.Second
	settleTimeShares = 4
)

// SettledMap is Map for a caller that acts on a single map. Open returns with the map of any replica, which may lag, so
// SettledMap waits for that of the coordinator's primary. If there is no primary or it does not respond, the result is
// the newest known map: an operator must be able to inspect such a cluster.
func (r *Router) SettledMap(ctx context.Context) *Map {
	timeout := settleTimeout
	if deadline, ok := ctx.Deadline(); ok {
		timeout = min(timeout, deadline.Sub(r.env.Now())/settleTimeShares)
	}
	ctx, cancel := env.WithTimeout(ctx, r.env, timeout)
	defer cancel()
	env.Receive(ctx, r.env, r.settled)
	return r.Map()
}

// mayBeAlias reports whether an address serves only to find the cluster, so that any of its nodes may respond there.
func (r *Router) mayBeAlias(address string) bool {
	return slices.Contains(r.options.Coordinators, address) && !r.isCoordinator(address)
}

// isCoordinator reports whether there is a map, and it has a member of the coordinator at an address.
func (r *Router) isCoordinator(address string) bool {
	current := r.current.Load()
	return current != nil &&
		slices.ContainsFunc(current.Members(CoordinatorGroup), func(m Member) bool { return m.Address == address })
}

// subscribe receives the updates of one coordinator replica. It returns when the stream ends or stalls, or with moved
// set when another replica should be used. With alias, the node's certificate need not name the address.
func (r *Router) subscribe(w *mapWatcher, address string, alias bool) (moved bool, err error) {
	dial := slices.Concat(r.options.Dial, r.options.MapDial)
	if alias {
		dial = certs.AllowAlias(dial)
	}
	dialed, _ := forward.Resolve(address, dial)
	connection, err := r.connect(address, dial)
	if err != nil {
		return false, err
	}
	defer r.disconnect(connection)
	ctx, cancel := context.WithCancelCause(r.ctx)
	defer cancel(nil)
	began, timeout, connected := r.now(), r.connecting.of(address), false
	w.clock = streamClock{opened: r.env.Now()}
	silence := r.env.AfterFunc(timeout, func() { cancel(errStalled) })
	defer silence.Stop()
	request := &pb.WatchMapRequest{Version: version, Cluster: r.clusterBytes(), Placement: true, Tags: true}
	stream, err := pb.NewMapServiceClient(connection).WatchMap(ctx, request)
	for err == nil {
		var update *pb.WatchMapResponse
		if update, err = stream.Recv(); err != nil {
			break
		}
		if !connected {
			connected = true
			r.mu.Lock()
			r.lacksMap = update.GetMap() == nil
			r.mu.Unlock()
			r.noteID(address, update.GetCluster())
			r.connecting.observe(address, time.Duration(r.now()-began), true)
		}
		silence.Reset(r.options.StallTimeout)
		r.mu.Lock()
		r.subscription = subscription{address: address, heard: r.now(), end: cancel}
		r.mu.Unlock()
		r.detectForwarding(dialed, update)
		if err = r.applyUpdate(w, update); err == nil && w.heard(address, r.coordinatorPrimary(update), !update.GetNotMember(), time.Duration(r.now())) {
			return true, nil
		}
		if err == nil && alias && r.isCoordinator(address) { // a member's outdated name has led to another node
			return true, nil
		}
		if err == nil {
			r.settleOnce.Do(func() { close(r.settled) })
		}
	}
	if cause := context.Cause(ctx); cause != nil {
		err = cause
	}
	if !connected && errors.Is(err, errStalled) {
		r.connecting.observe(address, timeout, false)
	}
	return false, err
}

// subscription is the stream that has delivered the last update, at the time heard.
type subscription struct {
	address string
	heard   int64
	end     context.CancelCauseFunc
}

// endIfSilent ends the stream if it has been silent since its node got a request that has timed out. If the
// primaries of a shard and of the coordinator have failed together, only another replica can announce their successors.
func (s *subscription) endIfSilent(address string, since int64) {
	// rule: SilenceEndsSubscription, OtherSilenceKeepsSubscription, UpdateKeepsSubscription
	if s.address == address && s.heard <= since {
		s.end(errStalled)
	}
}

// coordinatorPrimary returns the most recent information about the coordinator's primary. A primary that was
// replaced may announce itself for a while longer; requests find its successor earlier.
func (r *Router) coordinatorPrimary(update *pb.WatchMapResponse) string {
	r.mu.Lock()
	defer r.mu.Unlock()
	if g := r.groups[CoordinatorGroup]; g.hasPrimary() {
		return g.primary.Address
	}
	return update.GetCoordinatorPrimary()
}

// applyUpdate applies one update.
func (r *Router) applyUpdate(w *mapWatcher, update *pb.WatchMapResponse) error {
	cluster, err := r.checkCluster(update.GetCluster())
	if err != nil {
		return err
	}
	if update.GetMap() != nil {
		m, err := newMap(cluster, update.GetMap())
		if err != nil {
			return err
		}
		r.updateMap(m)
	}
	if update.GetCoordinator() != nil {
		known, err := newMembership(update.GetCoordinator())
		if err != nil {
			return err
		}
		r.updateCoordinator(known)
	}
	epoch, coordinators := r.coordinators()
	w.setAddresses(coordinators, r.options.Coordinators)
	if r.options.KeepCoordinators != nil {
		r.options.KeepCoordinators(epoch, coordinators)
	}
	if r.options.NoteUsers != nil {
		r.options.NoteUsers(update.GetUsersVersion())
	}
	if update.GetCoordinatorPrimary() != "" && !update.GetNotMember() {
		r.endRound(&w.takeover, "")
	}
	r.updatePrimaries(update.GetPrimaries())
	r.raiseBound(txn.Timestamp(update.GetBound()))
	clock := w.clock.observe(update.GetClockMillis(), r.env.Now())
	clock.lag = wire.ParseLag(update.GetLag())
	r.clock.Store(&clock)
	return nil
}

// checkCluster compares a server's cluster id with the known one. The first id is accepted.
func (r *Router) checkCluster(got []byte) ([16]byte, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(got) != len(r.cluster) {
		return r.cluster, fmt.Errorf("route: a coordinator names a cluster of %d bytes", len(got))
	}
	if r.cluster == [16]byte{} {
		r.cluster = [16]byte(got)
	}
	if r.cluster != [16]byte(got) {
		return r.cluster, status.Error(codes.FailedPrecondition, fmt.Sprintf("this is cluster %x, not %x", got, r.cluster))
	}
	return r.cluster, nil
}

// clusterBytes returns the cluster id for the wire format: empty while it is unknown.
func (r *Router) clusterBytes() []byte {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.cluster == [16]byte{} {
		return nil
	}
	return slices.Clone(r.cluster[:])
}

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

// noPrimaryTimeout is how long a mapWatcher stays with a replica that knows no reachable primary.
const noPrimaryTimeout = 5 * time.Second

// primaryRetryDelay is how long a mapWatcher stays with its replica after the coordinator's primary was unreachable.
const primaryRetryDelay = 2 * time.Second

// mapWatcher chooses the coordinator replica to subscribe to: the primary, because shards report to it, or else any
// replica that responds. It has no I/O or clock; the origin of now is arbitrary.
type mapWatcher struct {
	addresses []string
	cursor    int
	// primary is the last reported primary; notBefore is when it may be tried again.
	primary   string
	notBefore time.Duration
	// unreachable is set if the last stream from primary has failed.
	unreachable bool
	// noPrimarySince is since when no replica has named a primary, if noPrimary is set.
	noPrimarySince time.Duration
	noPrimary      bool
	// failures counts consecutive streams without any update, and moves those that only named another primary.
	failures, moves int
	takeover        takeover
	clock           streamClock // of the current stream
}

// next returns the address to subscribe to.
func (w *mapWatcher) next(now time.Duration) string {
	if w.primary != "" && now >= w.notBefore {
		return w.primary
	}
	return w.addresses[w.cursor%len(w.addresses)]
}

// setAddresses replaces the addresses by those in the map, followed by the configured ones.
func (w *mapWatcher) setAddresses(members, configured []string) {
	addresses := slices.Clone(members)
	for _, address := range configured {
		if !slices.Contains(addresses, address) {
			addresses = append(addresses, address)
		}
	}
	if !slices.Equal(addresses, w.addresses) {
		w.addresses, w.cursor = addresses, 0
	}
}

// heard handles a message from an address, which may belong to a current, former or future member. It returns true if
// another replica should be used instead.
func (w *mapWatcher) heard(from, primary string, member bool, now time.Duration) bool {
	if primary != "" && primary != w.primary {
		w.primary, w.notBefore, w.unreachable = primary, 0, false
	}
	if !member {
		// A former member knows its successors, but nothing else that is new.
		if w.primary == from {
			w.primary = ""
		}
		w.skip(from)
		return true
	}
	w.failures = 0
	if primary == "" {
		w.moves = 0
		return w.noPrimaryExpired(from, now)
	}
	if primary == from {
		w.noPrimary, w.unreachable, w.moves = false, false, 0
		return false
	}
	// A replica that was removed while it was down names its last primary forever.
	w.noPrimary = w.noPrimary && w.unreachable
	if w.unreachable && w.noPrimaryExpired(from, now) {
		return true
	}
	if at := slices.Index(w.addresses, from); at >= 0 {
		w.cursor = at // use this replica if the primary cannot be reached
	}
	return now >= w.notBefore
}

// ended records the end of a stream, and returns the backoff before the next.
func (w *mapWatcher) ended(address string, moved bool, now time.Duration, pause backoff, random uint64) time.Duration {
	if moved {
		// During a view change, two replicas may redirect to each other.
		w.moves++
		if w.moves > hopsMax {
			return pause.delay(w.moves-hopsMax-1, random)
		}
		return 0
	}
	if address == w.primary {
		w.notBefore, w.unreachable = now+primaryRetryDelay, true
	}
	w.skip(address)
	w.failures++
	if w.failures == 1 {
		return 0
	}
	return pause.delay(w.failures-2, random)
}

// noPrimaryExpired reports whether to leave a replica that knows no primary. It may be partitioned from its group, or
// have been removed without knowing.
func (w *mapWatcher) noPrimaryExpired(from string, now time.Duration) bool {
	if !w.noPrimary {
		w.noPrimary, w.noPrimarySince = true, now
	}
	if now-w.noPrimarySince < noPrimaryTimeout {
		return false
	}
	w.noPrimarySince = now
	if w.primary == from {
		w.notBefore = now + primaryRetryDelay // the last attempt failed
	}
	w.skip(from)
	return true
}

// skip advances to the next address, if the given one is current.
func (w *mapWatcher) skip(address string) {
	if w.addresses[w.cursor%len(w.addresses)] == address {
		w.cursor = (w.cursor + 1) % len(w.addresses)
	}
}

// probeResult is what is known about a configured coordinator address before the first map.
type probeResult struct {
	text string
	// other: the server at this address is not a coordinator.
	other bool
	// foreign: it is a coordinator of another cluster than the expected one.
	foreign bool
	// refused: the connection was refused immediately, by the server or, for its certificate, by this side.
	refused bool
	// full: the node accepts no more clients.
	full bool
}

// classify interprets the error of a subscription.
func (r *Router) classify(address string, err error) probeResult {
	message := status.Convert(err).Message()
	switch _, refusal, refused := strings.Cut(message, "Error while dialing: "); {
	case refused:
		return probeResult{text: address + ": " + strings.TrimSuffix(refusal, `"`), refused: true}
	case respondsWithHTTP1(message):
		return probeResult{text: address + " is an HTTP port, not the address of a node's --listen", other: true}
	case certs.HasCause(err, certs.ErrPeer): // unlikely to change soon
		_, why, _ := strings.Cut(message, "handshake failed: ")
		return probeResult{text: strings.TrimSuffix(why, `"`), refused: true}
	case status.Code(err) == codes.FailedPrecondition:
		return probeResult{text: address + ": " + message, foreign: true}
	case status.Code(err) == codes.Unimplemented:
		return probeResult{text: address + " is " + r.describeServer(address) + ", not a coordinator", other: true}
	default:
		return probeResult{text: address + ": " + message, full: status.Code(err) == codes.ResourceExhausted}
	}
}

// respondsWithHTTP1 recognizes the errors for a server that has only HTTP/1.1, without and with TLS. gRPC keeps only
// their text.
func respondsWithHTTP1(message string) bool {
	return strings.Contains(message, "looked like an HTTP/1.1 header") ||
		strings.Contains(message, "tls: no application protocol")
}

// describeServer describes a server that lacks the coordinator's service.
func (r *Router) describeServer(address string) string {
	node := r.nodeStatus(address)
	if node == nil {
		return "not a viewline node"
	}
	var groups []string
	for _, replica := range node.GetReplicas() {
		groups = append(groups, groupname.Label(replica.GetGroup()))
	}
	return strings.TrimSuffix("a node of "+strings.Join(groups, " and "), " of ")
}

// recordProbe records why an address sent no updates. It returns false if there will never be a first map: only another
// cluster responds, the server denies access, no address is a coordinator, all are full, or all have refused
// connections for RefusedTimeout.
func (r *Router) recordProbe(address string, err error) bool {
	if r.current.Load() != nil {
		return true
	}
	found := r.classify(address, err)
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.fatal { // the ids of the addresses conflict
		return false
	}
	switch status.Code(err) {
	case codes.Unauthenticated, codes.PermissionDenied:
		r.failure = &Error{Code: pb.Code_CODE_DENIED, Message: address + ": " + status.Convert(err).Message(), Unauthenticated: status.Code(err) == codes.Unauthenticated}
		return r.failOpen()
	default:
	}
	if r.probes == nil {
		r.probes = map[string]probeResult{}
	}
	r.probes[address] = found
	var texts []string
	others, refused, full, foreign := 0, 0, 0, false
	for _, address := range r.options.Coordinators {
		if found, asked := r.probes[address]; asked {
			texts, foreign = append(texts, found.text), foreign || found.foreign
			if found.full {
				full++
			}
			if found.other {
				others++
			}
			if found.refused {
				refused++
			}
		}
	}
	r.failure = errors.New(strings.Join(texts, "; "))
	if full > 0 {
		r.failure = fmt.Errorf("%w: %w", ErrFull, r.failure)
	}
	most, timeout := len(r.options.Coordinators), r.options.RefusedTimeout
	switch {
	case foreign && len(texts) == most:
		r.failure = fmt.Errorf("%w: %w", ErrWrongCluster, r.failure)
		return r.failOpen()
	case full == most:
		return r.failOpen()
	case others == most:
		r.failure = fmt.Errorf("%w: %w", ErrNoCoordinator, r.failure)
		return r.failOpen()
	case timeout > 0 && refused == most && r.now() >= int64(timeout):
		r.failure = fmt.Errorf("%w: %w", ErrNotConnected, r.failure)
		return r.failOpen()
	default:
		return true
	}
}

// failOpen makes Open return the failure. The caller holds the lock.
func (r *Router) failOpen() bool {
	r.fatal = true
	r.once.Do(func() { close(r.opened) })
	return false
}
