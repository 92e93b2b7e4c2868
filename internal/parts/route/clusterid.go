package route

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/viewline/viewline/internal/base/env"
	"github.com/viewline/viewline/internal/parts/access/certs"
	pb "github.com/viewline/viewline/proto/viewline/v1"
)

// Two checks keep a Router from using the wrong cluster or waiting for one that is gone:
//
//   - Unless Options.Cluster says which one is meant, all configured addresses are asked for their cluster id. If two ids
//     differ, the Router fails permanently: a node that was wiped and set up again responds at a member's address with an empty store.
//   - While no coordinator address names a primary of the Router's cluster, and one answers for another cluster, requests fail.

const (
	// surveyGrace is the minimum time that Open waits for unresponsive addresses after the first map.
	surveyGrace = 100 * time.Millisecond
	// surveyBackoffMax bounds the backoff between requests to an unresponsive address.
	surveyBackoffMax = 5 * time.Second
)

// survey holds the cluster ids of the configured addresses. The Router's lock guards ids and conflict.
type survey struct {
	addresses []string
	ids       map[string][16]byte
	// pending counts the addresses whose first request has not ended; done is closed when there is none.
	pending atomic.Int32
	done    chan struct{}
	// conflict: two ids differ.
	conflict bool
}

// startSurvey asks the configured addresses for their ids, in parallel with the request for the first map.
func (r *Router) startSurvey() {
	addresses := slices.Compact(slices.Sorted(slices.Values(r.options.Coordinators)))
	if r.options.Cluster != [16]byte{} || len(addresses) == 1 {
		return
	}
	r.survey = &survey{addresses: addresses, ids: map[string][16]byte{}, done: make(chan struct{})}
	r.survey.pending.Store(int32(len(addresses)))
	for _, address := range addresses {
		r.work.Go(r.env, func() { r.surveyAddress(address) })
	}
}

// surveyAddress retries until the address responds, or a majority of the addresses is known to belong to the Router's
// cluster.
func (r *Router) surveyAddress(address string) {
	pause := backoff{min: surveyGrace, max: surveyBackoffMax}
	for failures := 0; ; failures++ {
		answered := r.noteID(address, r.nodeStatus(address, CoordinatorGroup).GetCluster())
		if failures == 0 && r.survey.pending.Add(-1) == 0 {
			close(r.survey.done)
		}
		if answered || env.Sleep(r.ctx, r.env, pause.delay(failures, r.random())) != nil || r.surveyDecided() {
			return
		}
	}
}

// noteID adds an address's response to the survey, if there is one, and reports whether it is a cluster id.
func (r *Router) noteID(address string, id []byte) bool {
	if r.survey == nil || len(id) != len(r.cluster) {
		return false
	}
	r.mu.Lock()
	defer r.unlock()
	if _, known := r.survey.ids[address]; !known && slices.Contains(r.survey.addresses, address) {
		r.survey.ids[address] = [16]byte(id)
		r.compareIDs()
	}
	return true
}

// surveyDecided reports whether the ids conflict, or a majority of the addresses have responded or are members of the
// coordinator.
func (r *Router) surveyDecided() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	known := 0
	for _, address := range r.survey.addresses {
		_, answered := r.survey.ids[address]
		if answered || r.isCoordinator(address) {
			known++
		}
	}
	return r.survey.conflict || known > len(r.survey.addresses)/2
}

// awaitSurvey waits, after the first map, for the addresses that have not responded. One that is down delays Open only
// briefly, unless the cluster that has responded accounts for no majority of the addresses. The error says that the ids
// conflict.
func (r *Router) awaitSurvey(ctx context.Context) error {
	if r.survey == nil {
		return nil
	}
	timeout := r.options.ConnectTimeout
	if r.surveyDecided() {
		timeout = min(timeout, max(surveyGrace, time.Duration(r.now())))
	}
	limited, cancel := env.WithTimeout(ctx, r.env, timeout)
	defer cancel()
	env.Receive(limited, r.env, r.survey.done)
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.survey.conflict {
		return r.wrongCluster
	}
	return nil
}

// compareIDs fails the Router permanently if it has seen two ids. The caller holds the lock.
func (r *Router) compareIDs() {
	var ids [][16]byte
	where := map[[16]byte][]string{}
	for _, address := range r.survey.addresses {
		if id, answered := r.survey.ids[address]; answered {
			if where[id] = append(where[id], address); len(where[id]) == 1 {
				ids = append(ids, id)
			}
		}
	}
	if len(ids) < 2 || r.survey.conflict {
		return
	}
	clusters := make([]string, len(ids))
	for i, id := range ids {
		clusters[i] = fmt.Sprintf("cluster %x at %s", id, strings.Join(where[id], ", "))
	}
	r.failRequests("the addresses belong to different clusters: " + strings.Join(clusters, "; "))
	r.survey.conflict, r.failure = true, r.wrongCluster
	r.failOpen()
}

// nodeStatus returns the status of the node at an address, or nil if it does not respond. groups, if any,
// select its replicas.
func (r *Router) nodeStatus(address string, groups ...uint32) *pb.NodeStatusResponse {
	dial := r.options.Dial
	if r.mayBeAlias(address) {
		dial = certs.AllowAlias(dial)
	}
	connection, err := r.connect(address, dial)
	if err != nil {
		return nil
	}
	defer r.disconnect(connection)
	ctx, cancel := env.WithTimeout(r.ctx, r.env, r.connecting.of(address))
	defer cancel()
	node, _ := pb.NewAdminServiceClient(connection).NodeStatus(ctx,
		&pb.NodeStatusRequest{Groups: groups}) // nil after an error
	return node
}

// takeover detects that another cluster has replaced the Router's at the coordinator's addresses.
type takeover struct {
	// tried are the addresses whose streams have ended since a primary was last named. foreign describes one that is of another
	// cluster, or is empty.
	tried   []string
	foreign string
}

// foreignCluster describes the other cluster that has caused the error of a stream, or returns "". With TLS, another cluster
// shows itself by a certificate that is not trusted.
func (r *Router) foreignCluster(address string, err error) string {
	switch message := status.Convert(err).Message(); {
	case status.Code(err) == codes.FailedPrecondition:
		return address + ": " + message
	case status.Code(err) == codes.Unimplemented:
		if id, own := r.nodeStatus(address, CoordinatorGroup).GetCluster(), r.Cluster(); len(id) > 0 &&
			string(id) != string(own[:]) {
			return fmt.Sprintf("%s: this is cluster %x, not %x", address, id, own)
		}
	case certs.HasCause(err, certs.ErrPeerExpired), certs.HasCause(err, certs.ErrPeerAddress):
	case certs.HasCause(err, certs.ErrPeer):
		return fmt.Sprintf("%s, so it may not be of cluster %x", r.classify(address, err).text, r.Cluster())
	}
	return ""
}

// streamEnded records the end of a stream after the first map. Once all addresses were tried, it decides whether requests fail.
func (r *Router) streamEnded(w *mapWatcher, address string, err error) {
	t := &w.takeover
	if foreign := r.foreignCluster(address, err); foreign != "" {
		t.foreign = "another cluster has replaced this one at its addresses: " + foreign
	}
	if !slices.Contains(t.tried, address) {
		t.tried = append(t.tried, address)
	}
	if !slices.ContainsFunc(w.addresses, func(address string) bool { return !slices.Contains(t.tried, address) }) {
		r.endRound(t, t.foreign)
	}
}

// endRound fails all requests with a reason, or stops doing so if it is empty, and starts the next round over the
// addresses.
func (r *Router) endRound(t *takeover, reason string) {
	*t = takeover{}
	r.mu.Lock()
	defer r.unlock()
	switch {
	case r.survey != nil && r.survey.conflict:
	case reason == "":
		r.wrongCluster = nil
	default:
		r.failRequests(reason)
	}
}

// failRequests ends all requests, and refuses new ones. The caller holds the lock.
func (r *Router) failRequests(reason string) {
	r.wrongCluster = &Error{Code: pb.Code_CODE_WRONG_CLUSTER, Message: reason}
	// Do not pass the *Error: callers treat it as a rejection without effect, but these requests may have been sent.
	r.failPending(fmt.Errorf("%w: %s", ErrWrongCluster, reason))
}
