package route

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/viewline/viewline/internal/env"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
)

// watchMap subscribes to the coordinator's map updates until the Router is closed.
func (r *Router) watchMap() {
	w := &mapWatcher{}
	w.setAddresses(nil, r.options.Coordinators)
	for r.ctx.Err() == nil {
		address := w.next(time.Duration(r.now()))
		moved, err := r.subscribe(w, address)
		if !w.placement && requiresPlacement(err) {
			w.placement = true
			continue
		}
		if !moved && r.ctx.Err() == nil {
			r.options.Logger.Debug("the coordinator's news ended", "node", address, "error", err)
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

// subscribe receives the updates of one coordinator replica. It returns when the stream ends or stalls, or with moved
// set when another replica should be used.
func (r *Router) subscribe(w *mapWatcher, address string) (moved bool, err error) {
	connection, err := r.connect(address)
	if err != nil {
		return false, err
	}
	defer connection.Close() //nolint:errcheck // the only possible error is that it is already closed
	ctx, cancel := context.WithCancelCause(r.ctx)
	defer cancel(nil)
	began, timeout, connected := r.now(), r.connecting.of(address), false
	silence := r.env.AfterFunc(timeout, func() { cancel(errStalled) })
	defer silence.Stop()
	stream, err := pb.NewMapServiceClient(connection).WatchMap(ctx, &pb.WatchMapRequest{Version: version, Cluster: r.clusterBytes(), Placement: w.placement})
	for err == nil {
		var news *pb.WatchMapResponse
		if news, err = stream.Recv(); err != nil {
			break
		}
		if !connected {
			connected = true
			r.noteID(address, news.GetCluster())
			r.connecting.observe(address, time.Duration(r.now()-began), true)
		}
		silence.Reset(r.options.StallTimeout)
		if err = r.applyUpdate(w, news); err == nil && w.heard(address, r.coordinatorPrimary(news), !news.GetNotMember(), time.Duration(r.now())) {
			return true, nil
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

// requiresPlacement reports whether a coordinator rejects clients that do not declare support for
// Technique_TECHNIQUE_NAMES.
func requiresPlacement(err error) bool {
	return slices.ContainsFunc(status.Convert(err).Details(), func(detail any) bool {
		refusal, is := detail.(*pb.Error)
		return is && refusal.GetCode() == pb.Code_CODE_VERSION
	})
}

// coordinatorPrimary returns the most recent information about the coordinator's primary. A primary that was
// replaced may announce itself for a while longer; requests find its successor earlier.
func (r *Router) coordinatorPrimary(news *pb.WatchMapResponse) string {
	r.mu.Lock()
	defer r.mu.Unlock()
	if g := r.groups[CoordinatorGroup]; g.hasPrimary() {
		return g.primary.Address
	}
	return news.GetCoordinatorPrimary()
}

// applyUpdate applies one update.
func (r *Router) applyUpdate(w *mapWatcher, news *pb.WatchMapResponse) error {
	cluster, err := r.checkCluster(news.GetCluster())
	if err != nil {
		return err
	}
	if news.GetMap() != nil {
		m, err := newMap(cluster, news.GetMap())
		if err != nil {
			return err
		}
		r.updateMap(m)
	}
	if news.GetCoordinator() != nil {
		known, err := newMembership(news.GetCoordinator())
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
	if news.GetCoordinatorPrimary() != "" && !news.GetNotMember() {
		r.endRound(&w.takeover, "")
	}
	r.updatePrimaries(news.GetPrimaries())
	r.raiseBound(txn.Timestamp(news.GetBound()))
	r.clock.Store(&clockReading{millis: news.GetClockMillis(), received: r.env.Now()})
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
