package coordinator

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/viewline/viewline/coordinator/state"
	"github.com/viewline/viewline/internal/base/env"
	"github.com/viewline/viewline/internal/base/nonnegative"
	"github.com/viewline/viewline/internal/parts/health/diskwatch"
	"github.com/viewline/viewline/internal/parts/plan/balance"
	"github.com/viewline/viewline/internal/parts/trace"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/replication"
)

// The defaults of Options.
const (
	defaultTickInterval      = 100 * time.Millisecond
	defaultHeartbeatInterval = time.Second
	defaultWaitingMax        = 65_536
	defaultWatchersMax       = 16_384
	defaultMovePartBytes     = 64 << 20
)

// Options configure a Server. Cluster and Layout are required. For every other field, zero means the default named
// in its comment.
type Options struct {
	// Cluster is the cluster's id; it must not be all zero. Watchers with another id are refused.
	Cluster [16]byte
	// Layout is the map that the first primary of an empty cluster proposes. If AddressOf is nil, it also provides the
	// addresses of the coordinator's members until there is a replicated map. It is nil for a replica that joins an
	// existing cluster.
	Layout *pb.ShardMap
	// Format is the format in which the first primary of an empty cluster starts the log. The default, and the
	// minimum, is state.FormatRoster.
	Format uint32
	// Administered reports that the cluster has an administrator outside the table of users, such as one named in the
	// node's configuration file. The last administrator in the table may then be removed.
	Administered bool
	// AddressOf returns the address of a member of the coordinator's group, or "" if the replica is not a member or its
	// address is unknown. It must not block. By default the addresses come from the map.
	AddressOf func(replication.ReplicaID) string
	// Logger receives messages for operators. By default they are discarded.
	Logger *slog.Logger
	// Leads, if set, is called whenever this replica becomes the primary.
	Leads func(replication.ViewNumber)
	// Trace, if set, receives the entries that this replica proposes and applies.
	Trace *trace.Probe
	// Backlog, if set, counts the unfinished work, by which a node notices that the replica has stalled.
	Backlog *diskwatch.Backlog
	// CallShard sends a request to a shard's primary, and retries it until ctx ends, as route.Router.Do does with Resend.
	// Without it, this replica moves no slots.
	CallShard func(ctx context.Context, shard uint32, request *pb.Request) (*pb.Response, error)
	// MovePartBytes is the approximate size of the part that one move takes. A part has at least one slot, and at least a
	// sixteenth of the source's slots if that many are to move. The default is 64 MiB.
	MovePartBytes int64
	// Env provides time and scheduling. The default is the real environment.
	Env env.Env
	// Now returns this machine's clock. The default is Env.Now.
	Now func() time.Time
	// Clocks returns the current readings of the other members' clocks, as far as they are known; by default none are.
	// Timestamps follow this machine's clock only while a majority agrees with it. Clocks is called at least every two
	// seconds while this replica is the primary. It must not block or call the server.
	Clocks func() []time.Time
	// ClockWait is how long a new primary waits for the clocks of a majority before it serves; by default it does not.
	// Without them it continues from the inherited time, which after a shutdown of all members is far behind.
	ClockWait time.Duration
	// Unissued is a result of Server.Unissued from any earlier run of this replica. If no primary has served since, the
	// replica need not wait for the high-water mark.
	Unissued state.Unissued
	// MayRest reports whether an idle primary may stop raising the high-water mark. By default it may not. All shards
	// must then use this machine's clock. MayRest must not block or call the server.
	MayRest func() bool
	// tickInterval is how often the deadlines of waiting requests are checked, how often a backup with watchers checks
	// for a new primary, and how long the primary waits before it retries a failed operation. The default is 100 ms,
	// and the maximum one second.
	tickInterval time.Duration
	// heartbeatInterval is how often an idle watcher gets a heartbeat. The default is one second.
	heartbeatInterval time.Duration
	// waitingMax limits the requests that wait for a read barrier; further ones are refused as overloaded. The default
	// is 65,536.
	waitingMax int
	// watchersMax limits the watchers; further ones are refused. The default is 16,384.
	watchersMax int
	// PlannerClockRate makes time pass this many times as fast for the failure detector and the planner. It is meant for
	// simulations; the default is 1.
	PlannerClockRate int
	// AutoShards scales the sizes and waits of `viewline plan --shards auto`. It is meant for tests.
	AutoShards balance.Tuning
}

// errOptions matches every error of Validate.
var errOptions = errors.New("coordinator: bad options")

// tickIntervalMax bounds how long timestamps are unavailable after a failure to raise the high-water mark.
const tickIntervalMax = time.Second

// Validate returns an error for the first invalid option, or nil.
func (o Options) Validate() error {
	_, err := o.layout()
	return err
}

// layout is Validate, and also returns the parsed layout.
func (o Options) layout() (*state.Map, error) {
	if o.Cluster == [16]byte{} {
		return nil, fmt.Errorf("%w: Cluster is not set", errOptions)
	}
	if err := nonnegative.Fields(o, "ClockWait"); err != nil {
		return nil, fmt.Errorf("%w: %w", errOptions, err)
	}
	if o.tickInterval > tickIntervalMax {
		return nil, fmt.Errorf("%w: TickInterval %v exceeds %v", errOptions, o.tickInterval, tickIntervalMax)
	}
	if o.Layout == nil {
		return nil, nil
	}
	layout, err := parseMap(o.Layout)
	if err != nil {
		return nil, fmt.Errorf("%w: Layout: %w", errOptions, err)
	}
	return layout, nil
}

func (o Options) withDefaults() Options {
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	if o.Leads == nil {
		o.Leads = func(replication.ViewNumber) {}
	}
	o.Format = min(max(o.Format, state.FormatRoster), state.FormatNewest)
	o.Env = env.Or(o.Env)
	if o.Now == nil {
		o.Now = o.Env.Now
	}
	if o.MayRest == nil {
		o.MayRest = func() bool { return false }
	}
	if o.Clocks == nil {
		o.Clocks = func() []time.Time { return nil }
	}
	o.tickInterval = cmp.Or(o.tickInterval, defaultTickInterval)
	o.heartbeatInterval = cmp.Or(o.heartbeatInterval, defaultHeartbeatInterval)
	o.waitingMax = cmp.Or(o.waitingMax, defaultWaitingMax)
	o.watchersMax = cmp.Or(o.watchersMax, defaultWatchersMax)
	o.PlannerClockRate = cmp.Or(o.PlannerClockRate, 1)
	o.MovePartBytes = cmp.Or(o.MovePartBytes, defaultMovePartBytes)
	return o
}
