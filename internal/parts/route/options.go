package route

import (
	"cmp"
	"fmt"
	"log/slog"
	"time"

	"google.golang.org/grpc"

	"github.com/viewline/viewline/internal/base/env"
	"github.com/viewline/viewline/internal/base/nonnegative"
	"github.com/viewline/viewline/internal/base/timeouts"
)

// The defaults of Options.
const (
	DefaultOutstandingMax = 256
	DefaultReservedForEnd = 64
	DefaultCallsMax       = 65_536
	DefaultCallBytesMax   = 256 << 20
	DefaultBackoffMin     = 5 * time.Millisecond
	DefaultBackoffMax     = 100 * time.Millisecond
	DefaultConnectTimeout = time.Second
	DefaultReconnectMax   = 500 * time.Millisecond
	DefaultStallTimeout   = timeouts.Stall
)

// Connection is a connection to one node.
type Connection interface {
	grpc.ClientConnInterface
	Close() error
}

// Options configure a Router. Only Coordinators is required. For every other field, zero means its default.
type Options struct {
	// Coordinators are the addresses (host:port) of one or more coordinator replicas. One reachable replica is
	// enough, because the map lists the others.
	Coordinators []string
	// CoordinatorsEpoch and KeepCoordinators let the caller persist the coordinator's addresses for a later Router, by
	// when the configured replicas may have been replaced. KeepCoordinators, if set, is called after every update with
	// the coordinator's epoch and addresses. It is never called concurrently, may block, and must not modify the slice.
	// CoordinatorsEpoch is the last persisted epoch, or 0; members of earlier epochs are ignored.
	CoordinatorsEpoch uint64
	KeepCoordinators  func(epoch uint64, addresses []string)
	// NoteUsers, if set, is called after every update with the version of the user table. It must not block.
	NoteUsers func(version uint64)
	// Cluster is the expected cluster id. If it is zero, all Coordinators that respond must have the same id.
	Cluster [16]byte
	// Dial is added to the Router's own gRPC options for every connection, and overrides them. Without credentials,
	// connections are plaintext. With forward.Allow, a single node may be behind a forwarded port.
	Dial []grpc.DialOption
	// MapDial overrides Dial for the subscription to the map, which any replica of the coordinator can serve.
	MapDial []grpc.DialOption
	// Connect replaces gRPC, for the simulator. It makes one attempt to connect; the Router decides about retries.
	Connect func(address string) (Connection, error)
	// Local, if set, issues timestamps within the process while it has the coordinator's primary.
	Local LocalNode
	// Env provides time, goroutines and random numbers. The default is the real environment.
	Env env.Env
	// Logger receives messages for operators. By default they are discarded.
	Logger *slog.Logger

	// OutstandingMax limits the requests in flight for one group at one node; further requests are queued. Those that
	// wait for another transaction do not count, and neither do watches. The default is 256.
	OutstandingMax int
	// ReservedForEnd is the part of OutstandingMax that is reserved for requests that decide or end a transaction
	// (CommitTxn, AbortTxn, Fence, EndTxn), so that these never wait behind requests that depend on them. As many are
	// reserved for the other requests. 64.
	ReservedForEnd int
	// CallsMax and CallBytesMax limit the number and encoded size of the Router's pending requests. Further requests
	// fail with ErrOverloaded, but each group always has an equal share. The defaults are 65,536 and 256 MiB.
	CallsMax     int
	CallBytesMax int

	// BackoffMin and BackoffMax bound the exponential backoff before a retry, half of which is jitter. The defaults are
	// 5 ms and 100 ms.
	BackoffMin time.Duration
	BackoffMax time.Duration
	// ConnectTimeout limits the first attempt to connect to a node. It doubles whenever it expires, up to eight times as
	// much. 1 s.
	ConnectTimeout time.Duration
	// RefusedTimeout is how long Open retries while every coordinator address refuses connections, as happens while a
	// cluster starts. Zero means until the context ends.
	RefusedTimeout time.Duration
	// ReconnectMax bounds the backoff between connection attempts, which doubles from BackoffMin. The default is 500
	// ms.
	ReconnectMax time.Duration
	// StallTimeout closes a stream that receives nothing for this long while a request is past its deadline or a
	// coordinator heartbeat is due, and one on which a group's primary denies its role for this long. The
	// default is 3 s.
	StallTimeout time.Duration
}

// Validate returns an ErrOptions for the first invalid field, or nil.
func (o Options) Validate() error {
	if len(o.Coordinators) == 0 {
		return fmt.Errorf("%w: no Coordinators", ErrOptions)
	}
	for _, address := range o.Coordinators {
		if address == "" {
			return fmt.Errorf("%w: an empty address in Coordinators", ErrOptions)
		}
	}
	if err := nonnegative.Fields(o); err != nil {
		return fmt.Errorf("%w: %w", ErrOptions, err)
	}
	o = o.withDefaults()
	if o.ReservedForEnd >= o.OutstandingMax {
		return fmt.Errorf("%w: ReservedForEnd %d leaves nothing of OutstandingMax %d", ErrOptions, o.ReservedForEnd, o.OutstandingMax)
	}
	if o.BackoffMin > o.BackoffMax || o.BackoffMin > o.ReconnectMax {
		return fmt.Errorf("%w: BackoffMin %v exceeds BackoffMax %v or ReconnectMax %v", ErrOptions, o.BackoffMin, o.BackoffMax, o.ReconnectMax)
	}
	return nil
}

func (o Options) withDefaults() Options {
	o.OutstandingMax = cmp.Or(o.OutstandingMax, DefaultOutstandingMax)
	o.ReservedForEnd = cmp.Or(o.ReservedForEnd, min(DefaultReservedForEnd, o.OutstandingMax/4))
	o.CallsMax = cmp.Or(o.CallsMax, DefaultCallsMax)
	o.CallBytesMax = cmp.Or(o.CallBytesMax, DefaultCallBytesMax)
	o.BackoffMin = cmp.Or(o.BackoffMin, DefaultBackoffMin)
	o.BackoffMax = cmp.Or(o.BackoffMax, max(DefaultBackoffMax, o.BackoffMin))
	o.ConnectTimeout = cmp.Or(o.ConnectTimeout, DefaultConnectTimeout)
	o.ReconnectMax = cmp.Or(o.ReconnectMax, max(DefaultReconnectMax, o.BackoffMin))
	o.StallTimeout = cmp.Or(o.StallTimeout, DefaultStallTimeout)
	o.Env = env.Or(o.Env)
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	return o
}
