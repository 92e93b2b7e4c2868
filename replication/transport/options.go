package transport

import (
	"cmp"
	"fmt"
	"log/slog"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/keepalive"

	"github.com/viewline/viewline/internal/base/nonnegative"
)

// Version is the version of the wire format.
const Version = 3

// Defaults for fields of Options that are 0.
const (
	// PayloadBytesMaxDefault allows an operation of 20 MiB, plus 64 KiB for the backend's encoding.
	PayloadBytesMaxDefault = 20<<20 + 64<<10
	queueFramesMaxDefault  = 1 << 14
	queueBytesMaxDefault   = 64 << 20
	connectTimeoutDefault  = 2 * time.Second
	// handshakeTimeoutDefault is long enough for a peer whose process is paused for a while just after it has opened
	// a stream.
	handshakeTimeoutDefault = 10 * time.Second
	// checkpointTimeoutDefault gives a member time for its slowest work between two chunks.
	checkpointTimeoutDefault = 30 * time.Second
	backoffMinDefault        = 25 * time.Millisecond
	backoffMaxDefault        = time.Second
	streamsMaxDefault        = 256
	checkpointsMaxDefault    = 4
)

// MessageOverhead is the maximum number of bytes that framing adds to a payload. A server with the PeerService must
// accept messages of PayloadBytesMax + MessageOverhead.
const MessageOverhead = 64 << 10

// keepaliveMin is the shortest keepalive interval that a server with ServerOptions allows its peers.
const keepaliveMin = 5 * time.Second

// ServerOptions returns the options that a gRPC server needs for the transport (RegisterServer): the maximum message
// size, flow-control windows for a fast local network, a policy that allows keepalive pings every 5 seconds, and the
// credentials from Identity, if it is set. Later options override them. Without an Identity, add credentials yourself:
//
//	server := grpc.NewServer(append(options.ServerOptions(), grpc.Creds(credentials))...)
func (o Options) ServerOptions() []grpc.ServerOption {
	options := []grpc.ServerOption{
		grpc.MaxRecvMsgSize(o.withDefaults().PayloadBytesMax + MessageOverhead),
		grpc.InitialWindowSize(streamWindowBytes),
		grpc.InitialConnWindowSize(connectionWindowBytes),
		grpc.ReadBufferSize(bufferBytes),
		grpc.WriteBufferSize(bufferBytes),
		grpc.KeepaliveEnforcementPolicy(keepalive.EnforcementPolicy{MinTime: keepaliveMin, PermitWithoutStream: true}),
	}
	if o.Identity != "" {
		options = append(options, grpc.Creds(o.credentials()))
	}
	return options
}

// Options configures a Transport. Only Cluster is required.
type Options struct {
	// Cluster is the cluster's id; not all zero. Streams from and to other clusters are refused.
	Cluster [16]byte
	// Address is this node's advertised address, HOST:PORT. It is sent in the handshake, so that nodes that do not know
	// this node can respond: members that a learner contacts, and members that are still in an earlier epoch. If it is
	// empty, only nodes that have the address from elsewhere can reach this one.
	Address string
	// Identity is a directory with the PEM files ca.crt, tls.crt and tls.key: the trusted CAs, this node's certificate,
	// and its key. With it the node uses mutual TLS, and accepts only nodes with a certificate of the same cluster.
	// Each node may send only as the replicas at its own address. `viewline cert` creates such directories; changed
	// files are reloaded without a restart. The certificate lists the addresses at which the node is reached, as
	// Address or in Detours. If Identity is empty, see Dial.
	Identity string
	// Dial is added to the transport's own options for connections to peers. Without an Identity, and without credentials
	// in it, everything is sent in plaintext, to any address. If all peers use ServerOptions,
	// grpc.WithKeepaliveParams may send a ping every 10 seconds, to notice a peer whose process hangs sooner.
	Dial []grpc.DialOption
	// Logger receives warnings for the operator, each at most once a minute. nil: nothing is logged.
	Logger *slog.Logger
	// QueueFramesMax and QueueBytesMax bound the queue for one peer address; more is dropped.
	// The defaults are 16,384 and 64 MiB.
	QueueFramesMax int
	QueueBytesMax  int
	// PayloadBytesMax is the largest payload, in bytes; both sides drop larger ones.
	PayloadBytesMax int
	// ConnectTimeout is how long one attempt to reach a peer may take. The lookup of its name gets 8 s more.
	// The default is 2 s.
	ConnectTimeout time.Duration
	// HandshakeTimeout is how long an incoming stream may stay open without a handshake. The default is 10 s.
	HandshakeTimeout time.Duration
	// CheckpointTimeout is how long a member may take to receive the next chunk (256 KiB) of a checkpoint.
	// The default is 30 s.
	CheckpointTimeout time.Duration
	// BackoffMin and BackoffMax bound the exponential backoff between connection attempts. Up to half of each delay is
	// jitter. The defaults are 25 ms and 1 s.
	BackoffMin time.Duration
	BackoffMax time.Duration
	// StreamsMax bounds the concurrent incoming streams of frames; more are refused. The default is 256.
	StreamsMax int
	// CheckpointsMax bounds the checkpoints that are being sent concurrently; more requests are refused.
	// The default is 4.
	CheckpointsMax int
	// Pass injects partitions in tests: it reports whether traffic may pass from one replica of a group to another.
	// Both sides call it concurrently, for frames and for checkpoint chunks. nil allows all traffic.
	Pass func(group, from, to uint32) bool
}

// Validate returns an ErrOptions that names the invalid field, or nil.
func (o Options) Validate() error {
	if o.Cluster == [16]byte{} {
		return fmt.Errorf("%w: Cluster is not set", ErrOptions)
	}
	if o.Address != "" {
		if err := checkAddress(o.Address); err != nil {
			return err
		}
	}
	if err := nonnegative.Fields(o); err != nil {
		return fmt.Errorf("%w: %w", ErrOptions, err)
	}
	if o = o.withDefaults(); o.BackoffMin > o.BackoffMax {
		return fmt.Errorf("%w: BackoffMin %v exceeds BackoffMax %v", ErrOptions, o.BackoffMin, o.BackoffMax)
	}
	if o.QueueBytesMax < o.PayloadBytesMax+frameOverhead {
		return fmt.Errorf("%w: QueueBytesMax %d is less than PayloadBytesMax %d and its frame", ErrOptions, o.QueueBytesMax, o.PayloadBytesMax)
	}
	return nil
}

func (o Options) withDefaults() Options {
	o.QueueFramesMax = cmp.Or(o.QueueFramesMax, queueFramesMaxDefault)
	o.QueueBytesMax = cmp.Or(o.QueueBytesMax, queueBytesMaxDefault)
	o.PayloadBytesMax = cmp.Or(o.PayloadBytesMax, PayloadBytesMaxDefault)
	o.ConnectTimeout = cmp.Or(o.ConnectTimeout, connectTimeoutDefault)
	o.HandshakeTimeout = cmp.Or(o.HandshakeTimeout, handshakeTimeoutDefault)
	o.CheckpointTimeout = cmp.Or(o.CheckpointTimeout, checkpointTimeoutDefault)
	o.BackoffMin = cmp.Or(o.BackoffMin, backoffMinDefault)
	o.BackoffMax = cmp.Or(o.BackoffMax, backoffMaxDefault)
	o.StreamsMax = cmp.Or(o.StreamsMax, streamsMaxDefault)
	o.CheckpointsMax = cmp.Or(o.CheckpointsMax, checkpointsMaxDefault)
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	if o.Pass == nil {
		o.Pass = func(uint32, uint32, uint32) bool { return true }
	}
	return o
}
