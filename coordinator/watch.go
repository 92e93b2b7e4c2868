package coordinator

import (
	"context"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/viewline/viewline/coordinator/state"
	"github.com/viewline/viewline/internal/base/env"
	"github.com/viewline/viewline/internal/parts/wire"
	pb "github.com/viewline/viewline/proto/viewline/v1"
)

// wireVersion is the version of the map service.
const wireVersion = 1

// markAheadMax is how far the high-water mark can be ahead of a correct clock, including a second of clock skew.
const markAheadMax = 4 * time.Second

// RegisterMapService registers the service that sends the map to watchers.
func (s *Server) RegisterMapService(registrar grpc.ServiceRegistrar) {
	pb.RegisterMapServiceServer(registrar, &mapService{server: s})
}

// mapService serves watchers; it runs on every replica of the coordinator.
type mapService struct {
	pb.UnimplementedMapServiceServer
	server *Server
}

// WatchMap sends a watcher the whole state and then its changes. Nothing is queued: whenever the watcher is ready, it
// gets the newest state.
func (m *mapService) WatchMap(request *pb.WatchMapRequest, stream grpc.ServerStreamingServer[pb.WatchMapResponse]) error {
	s := m.server
	if request.GetVersion() != wireVersion {
		return status.Errorf(codes.Unimplemented, "wire format version %d is not supported, only %d", request.GetVersion(), wireVersion)
	}
	if cluster := request.GetCluster(); len(cluster) > 0 && string(cluster) != string(s.options.Cluster[:]) {
		return status.Errorf(codes.FailedPrecondition, "this is cluster %x, not %x", s.options.Cluster, cluster)
	}
	if err := s.checkPlacementSupport(request); err != nil {
		return err
	}
	if err := s.addWatcher(stream.Context()); err != nil {
		return err
	}
	defer s.run.Step(s.removeWatcher)
	e, seen := s.options.Env, watcherState{}
	for heartbeat := e.Now(); ; {
		var update *pb.WatchMapResponse
		var changed <-chan struct{}
		s.run.Step(func() { update, changed = s.nextUpdate(&seen, !s.run.Now().Before(heartbeat)) })
		if changed == nil {
			return nil
		}
		if update != nil {
			if err := stream.Send(update); err != nil {
				return err
			}
			heartbeat = e.Now().Add(s.options.heartbeatInterval)
		}
		wait, cancel := env.WithTimeout(stream.Context(), e, heartbeat.Sub(e.Now()))
		env.Receive(wait, e, changed)
		cancel()
		if stream.Context().Err() != nil {
			return nil
		}
	}
}

// checkPlacementSupport refuses a watcher that has not declared support for this cluster's placement technique. A clerk
// of an older release would treat the map as corrupt and retry forever; this error stops it.
func (s *Server) checkPlacementSupport(request *pb.WatchMapRequest) error {
	var technique state.Technique
	s.run.Step(func() {
		if layout := s.mapOrLayout(); layout != nil {
			technique = layout.Technique
		}
	})
	var feature string
	switch {
	case technique == state.Names && !request.GetPlacement():
		feature = "range or pins them to shards"
	case technique == state.Tags && !request.GetTags():
		feature = "hash tags"
	default:
		return nil
	}
	why := "this cluster places keys by " + feature + ", which this client does not support: use a newer release of it"
	refusal, err := status.New(codes.FailedPrecondition, why).WithDetails(&pb.Error{Code: pb.Code_CODE_VERSION, Message: why})
	if err != nil {
		return status.Error(codes.Internal, err.Error())
	}
	return refusal.Err()
}

// addWatcher registers a watcher, and waits until the group's status has been refreshed.
func (s *Server) addWatcher(ctx context.Context) (err error) {
	refreshed := make(chan struct{})
	s.run.Step(func() {
		switch {
		case s.closed:
			err = status.Error(codes.Unavailable, "this coordinator is closing")
		case s.watchers >= s.options.watchersMax:
			err = status.Errorf(codes.ResourceExhausted, "too many watchers: the limit of %d is reached", s.watchers)
		default:
			s.watchers++
			s.refresh()
		}
		s.run.Then(func() { close(refreshed) })
	})
	env.Receive(ctx, s.options.Env, refreshed)
	return err
}

func (s *Server) removeWatcher() {
	s.watchers--
	s.signalIfDone()
}

// signalIfDone lets Close return when the last watcher has left.
func (s *Server) signalIfDone() {
	if s.closed && s.watchers == 0 {
		close(s.done)
	}
}

// publish wakes all watchers.
func (s *Server) publish() {
	close(s.changed)
	s.changed = make(chan struct{})
}

// watcherState is the last state that was sent to a watcher.
type watcherState struct {
	mapVersion uint64
	primaries  []state.Primary // ascending by group
	primary    state.Primary
	membership membership
	bound      uint64
	users      uint64 // the version of the user table
}

// nextUpdate returns the changes since seen, or nil if there are none and no heartbeat is due. It also returns a
// channel that is closed at the next change, or nil if the server is closed.
func (s *Server) nextUpdate(seen *watcherState, heartbeat bool) (*pb.WatchMapResponse, <-chan struct{}) {
	if s.closed {
		return nil, nil
	}
	update := &pb.WatchMapResponse{
		Cluster: s.options.Cluster[:], Bound: uint64(s.state.Mark()), CoordinatorPrimary: s.primary.Address, NotMember: s.membership.removed,
		ClockMillis: s.clockForWatchers(), Lag: wire.Lag(s.lag.after(0)), UsersVersion: s.state.Users().Version(),
	}
	changed := heartbeat || update.Bound != seen.bound || s.primary != seen.primary || s.membership != seen.membership
	if update.UsersVersion != seen.users {
		seen.users, changed = update.UsersVersion, true
	}
	if s.membership.group != nil && s.membership != seen.membership {
		update.Coordinator = groupMessage(s.membership.group)
	}
	if current := s.state.Map(); current != nil && current.Version != seen.mapVersion {
		update.Map, seen.mapVersion, changed = mapMessage(current), current.Version, true
	}
	if s.primary != seen.primary && s.primary.Address != "" {
		update.Primaries = append(update.Primaries, primaryMessage(s.primary))
	}
	known := s.primaries.All()
	for _, primary := range changedPrimaries(known, seen.primaries) {
		update.Primaries = append(update.Primaries, primaryMessage(primary))
		changed = true
	}
	seen.primaries, seen.primary, seen.membership, seen.bound = known, s.primary, s.membership, update.Bound
	if !changed {
		return nil, s.changed
	}
	return update, s.changed
}

// clockForWatchers returns this machine's clock in milliseconds, or 0 if the timestamps do not follow it.
func (s *Server) clockForWatchers() uint64 {
	now := s.options.Now()
	if now.UnixMilli() <= 0 || s.state.Mark().Millis() > uint64(now.Add(markAheadMax).UnixMilli()) {
		return 0
	}
	return uint64(now.UnixMilli())
}

// changedPrimaries returns the entries of known that differ from seen; both are ascending by group.
func changedPrimaries(known, seen []state.Primary) []state.Primary {
	var changed []state.Primary
	for _, primary := range known {
		for len(seen) > 0 && seen[0].Group < primary.Group {
			seen = seen[1:]
		}
		if len(seen) == 0 || seen[0] != primary {
			changed = append(changed, primary)
		}
	}
	return changed
}
