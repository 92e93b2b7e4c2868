package server

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"

	"github.com/viewline/viewline/internal/base/ctxerr"
	"github.com/viewline/viewline/internal/base/env"
	"github.com/viewline/viewline/internal/base/pace"
	"github.com/viewline/viewline/internal/node/config"
	"github.com/viewline/viewline/internal/node/datadir"
	"github.com/viewline/viewline/internal/node/rpc"
	"github.com/viewline/viewline/internal/parts/placement"
	"github.com/viewline/viewline/internal/parts/route"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/shardserver"
	"github.com/viewline/viewline/txn"
)

// routerRetryInterval is the delay between attempts to connect to the coordinator.
const routerRetryInterval = time.Second

// errNoMap means that the coordinator has not been reached yet; nothing was sent.
var errNoMap = errors.New("cluster: the coordinator has not been reached yet")

// lazyRouter connects the shards of a node to the coordinator and to the other shards. The connection is made in the background,
// because a node must start, vote and catch up even while the coordinator is unreachable.
type lazyRouter struct {
	ready  chan struct{} // closed when router is set
	router *route.Router // read only after ready is closed
	opened time.Time
	cancel context.CancelFunc
	opener sync.WaitGroup
	// distance is nil before the first report of a primary.
	distance atomic.Pointer[coordinatorDistance]
}

// coordinatorDistance is the round-trip time to one primary of the coordinator. It is measured with the reports of
// shards, which need no quorum round.
type coordinatorDistance struct {
	address   string
	roundTrip route.MinRTT
}

var _ shardserver.Router = (*lazyRouter)(nil)

// openRouter connects the node to the coordinator if it hosts shards or needs the user table. Each shard has its own
// coordinatorCache.
func (n *RunningNode) openRouter() error {
	var caches []*coordinatorCache
	for _, r := range n.replicas {
		if r.config.Group != config.CoordinatorGroup && (n.needsUsers() || !config.IsWitness(r.config)) {
			caches = append(caches, loadCoordinatorCache(r.data, r.config.Coordinators, r.options.Logger))
		}
	}
	var own *coordinatorCache // of a node whose replicas come and go
	if pin := n.storePin(); pin != nil {
		own = loadCoordinatorCache(datadir.NewPlace(pin.Name(), pin.Path()), nil, n.options.Logger)
		own.configured = n.home.seeds
		if n.owner.isManaged() {
			caches = append(caches, own)
		}
	}
	if len(caches) == 0 && !n.needsUsers() {
		return nil
	}
	cluster, err := n.clusterID()
	if err != nil {
		return err
	}
	var guard *rpc.Guard
	if n.needsUsers() {
		guard = n.guard
	}
	epoch, addresses := uint64(0), []string{n.process.Address} // a coordinator's node starts with its own replica
	if len(caches) > 0 {
		epoch, addresses = latestCoordinators(caches)
	}
	options := route.Options{
		Coordinators: addresses, CoordinatorsEpoch: epoch, Cluster: cluster, Logger: n.options.Logger,
		Dial: append([]grpc.DialOption{grpc.WithUserAgent(rpc.NodeUserAgent)}, n.dial...), Local: n.rpc,
		KeepCoordinators: func(epoch uint64, addresses []string) {
			if own != nil && n.owner.isManaged() {
				own.save(epoch, addresses)
				return
			}
			for _, memory := range caches {
				memory.save(epoch, addresses)
			}
		},
	}
	n.owner.extendRouter(&options)
	n.router = openLazyRouter(options, guard)
	return nil
}

// openLazyRouter starts connecting. If guard is not nil, it also keeps the guard's user table current.
func openLazyRouter(options route.Options, guard *rpc.Guard) *lazyRouter {
	ctx, cancel := context.WithCancel(context.Background())
	r := &lazyRouter{ready: make(chan struct{}), opened: time.Now(), cancel: cancel}
	if guard != nil {
		poller := newUserPoller(guard, options.Logger, r.fetchUsers)
		options.NoteUsers = poller.noteVersion
		r.opener.Go(func() { poller.run(ctx) })
	}
	r.opener.Go(func() {
		for ctx.Err() == nil {
			router, err := route.Open(ctx, options)
			if err == nil {
				r.router = router
				close(r.ready)
				return
			}
			if ctx.Err() == nil {
				options.Logger.Warn(unreachableMessage(err), "error", err)
				env.Pause(ctx, routerRetryInterval)
			}
		}
	})
	return r
}

// unreachableMessage returns the log message for a failed connection to the coordinator. A node of another cluster at the
// coordinator's address is harmless, because each side rejects the other's messages.
func unreachableMessage(err error) string {
	if errors.Is(err, route.ErrWrongCluster) {
		return "another cluster is listening at the coordinator addresses: stop its nodes, or stop this node if its --config is for the wrong cluster; retrying"
	}
	return "the coordinator is unreachable; retrying"
}

func (r *lazyRouter) connected() *route.Router {
	select {
	case <-r.ready:
		return r.router
	default:
		return nil
	}
}

func (r *lazyRouter) await(ctx context.Context) (*route.Router, error) {
	select {
	case <-r.ready:
		return r.router, nil
	case <-ctx.Done():
		return nil, errors.Join(errNoMap, ctxerr.Cause(ctx))
	}
}

// Timestamp returns a timestamp that was requested after the call.
func (r *lazyRouter) Timestamp(ctx context.Context) (txn.Timestamp, error) {
	router, err := r.await(ctx)
	if err != nil {
		return 0, err
	}
	return router.Timestamp(ctx)
}

// Timestamps returns the first of several timestamps that were requested after the call.
func (r *lazyRouter) Timestamps(ctx context.Context, count int) (txn.Timestamp, error) {
	router, err := r.await(ctx)
	if err != nil {
		return 0, err
	}
	return router.Timestamps(ctx, count)
}

// CommonTimestamp returns the timestamp that all shards of a transaction get.
func (r *lazyRouter) CommonTimestamp(ctx context.Context, id txn.TxnID, earlier txn.Timestamp) (txn.Timestamp, error) {
	router, err := r.await(ctx)
	if err != nil {
		return 0, err
	}
	return router.CommonTimestamp(ctx, id, earlier)
}

// Bound returns the newest known bound, or zero before the coordinator was reached.
func (r *lazyRouter) Bound() txn.Timestamp {
	if router := r.connected(); router != nil {
		return router.Bound()
	}
	return 0
}

// Lag returns how far timestamps have fallen behind real time, or no lag before the coordinator was reached.
func (r *lazyRouter) Lag() pace.Lag {
	if router := r.connected(); router != nil {
		return router.Lag()
	}
	return pace.Lag{}
}

// RefreshBound raises the bound and returns it.
func (r *lazyRouter) RefreshBound(ctx context.Context) (txn.Timestamp, error) {
	router, err := r.await(ctx)
	if err != nil {
		return 0, err
	}
	return router.RefreshBound(ctx)
}

// contact returns how the coordinator has been responding.
func (r *lazyRouter) contact() route.Contact {
	if router := r.connected(); router != nil {
		return router.CoordinatorContact()
	}
	return route.Contact{Silence: time.Since(r.opened), Unanswered: time.Since(r.opened)}
}

// SlotsOf returns a shard's slots according to the newest map, or none before the coordinator was reached.
func (r *lazyRouter) SlotsOf(shard txn.ShardID) (mapVersion uint64, slots []uint16, plan placement.Plan) {
	router := r.connected()
	if router == nil {
		return 0, nil, placement.Plan{}
	}
	return shardserver.OverRoute(router).SlotsOf(shard)
}

// ReportPrimary tells the coordinator the primary and the members of a group.
func (r *lazyRouter) ReportPrimary(ctx context.Context, primary route.Primary, members []route.Member) error {
	router, err := r.await(ctx)
	if err != nil {
		return err
	}
	began, address := time.Now(), router.CoordinatorContact().Primary
	if err := router.ReportPrimary(ctx, primary, members); err != nil {
		return err
	}
	distance, responder := r.distance.Load(), router.CoordinatorContact().Primary
	if distance == nil || distance.address != responder {
		distance = &coordinatorDistance{address: responder}
		r.distance.Store(distance)
	}
	if responder == address { // otherwise the time includes the search for it
		distance.roundTrip.Add(time.Now(), time.Since(began))
	}
	return nil
}

// roundTrip returns the recent minimum round-trip time to the coordinator's primary, or 0 if that is unknown.
func (r *lazyRouter) roundTrip() time.Duration {
	if distance := r.distance.Load(); distance != nil {
		return distance.roundTrip.At(time.Now())
	}
	return 0
}

// Send sends a request to the primary of another shard.
func (r *lazyRouter) Send(shard txn.ShardID, request *pb.Request, deadline time.Time, done func(*pb.Response, error)) {
	router := r.connected()
	if router == nil {
		done(nil, errNoMap)
		return
	}
	shardserver.OverRoute(router).Send(shard, request, deadline, done)
}

// close closes the connections, which fails the requests in flight.
func (r *lazyRouter) close() error {
	r.cancel()
	r.opener.Wait()
	if router := r.connected(); router != nil {
		return router.Close()
	}
	return nil
}

// shardCaller returns the function with which a replica of the coordinator calls shards. A node that needs no router otherwise
// opens one at the first call.
func (r *localReplica) shardCaller(cluster [16]byte) func(context.Context, uint32, *pb.Request) (*pb.Response, error) {
	n := r.node
	var own *lazyRouter
	open := sync.OnceValue(func() *lazyRouter {
		if n.router != nil {
			return n.router
		}
		dial := append([]grpc.DialOption{grpc.WithUserAgent(rpc.NodeUserAgent)}, n.dial...)
		own = openLazyRouter(route.Options{Coordinators: []string{n.process.Address}, Cluster: cluster, Logger: n.options.Logger, Dial: dial}, nil)
		return own
	})
	r.onClose(func() error { // after the coordinator has closed
		if own == nil {
			return nil
		}
		return own.close()
	})
	return func(ctx context.Context, shard uint32, request *pb.Request) (*pb.Response, error) {
		router, err := open().await(ctx)
		if err != nil {
			return nil, err
		}
		return router.Do(ctx, route.Call{Group: shard, Request: request, Resend: true})
	}
}
