package rpc

import (
	"cmp"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"sync/atomic"
	"time"

	"github.com/viewline/viewline/internal/base/env"
	"github.com/viewline/viewline/internal/base/logging/logqueue"
	"github.com/viewline/viewline/internal/base/nonnegative"
	"github.com/viewline/viewline/internal/base/sys/diskspace"
	"github.com/viewline/viewline/internal/node/openfiles"
	"github.com/viewline/viewline/internal/parts/access/certs"
	replicahealth "github.com/viewline/viewline/internal/parts/health"
	"github.com/viewline/viewline/internal/parts/service"
	"github.com/viewline/viewline/internal/parts/trace"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/replication/transport"
)

// Errors of Open and AddReplica.
var (
	// ErrOptions means that Options or a Replica are invalid.
	ErrOptions = errors.New("node: invalid options")
	// ErrDuplicate means that the node already hosts a replica of the group.
	ErrDuplicate = errors.New("node: a replica of this group is already hosted")
)

// StreamVersion is the version of the stream protocol.
const StreamVersion = 1

// NodeUserAgent is the prefix of the gRPC user agent with which nodes connect to each other. Nodes have a separate stream
// limit, so that clients cannot lock them out: nodes must be able to finish transactions that clients have abandoned.
const NodeUserAgent = "viewline-node"

// nodeStreamsMax limits the streams of other nodes: the number of replicas in the largest cluster.
const nodeStreamsMax = 1024 * 7

// MessageBytesMax is the size limit of a response. A frame may exceed it by FrameOverhead.
const (
	MessageBytesMax = 20 << 20
	FrameOverhead   = 128 << 10
)

// The defaults of Options.
const (
	RequestsMaxDefault        = 256
	ResponseBytesMaxDefault   = 64 << 20
	ResponseBytesTotalDefault = 512 << 20
	ResponseTimeoutDefault    = 30 * time.Second
	HandshakeTimeoutDefault   = 10 * time.Second
	IdleTimeoutDefault        = 5 * time.Minute
	SessionsMaxDefault        = 4096
	ConnectionsMaxDefault     = 16384
)

// Options configure a Node. Cluster and either Listen or Listener are required.
type Options struct {
	// Listen is the host and port to listen on. Port 0 means any free port; see Addr.
	Listen string
	// Listener is used instead of Listen. The node owns it if Open succeeds.
	Listener net.Listener
	// Advertise is the address at which others reach the node; empty means Addr.
	Advertise string
	// Cluster is the cluster's id; it must not be all zero.
	Cluster [16]byte
	// Logger receives messages for operators. nil: nothing is logged.
	Logger *slog.Logger
	// Insecure allows plaintext at an address that other machines can reach.
	Insecure bool
	// Certificates enable TLS on all connections. nil selects plaintext.
	Certificates *certs.Source
	// PreferTLS makes a node with Certificates also accept plaintext, and fall back to it for nodes that do not use TLS.
	PreferTLS bool
	// Enroll is as in certs.ServerOptions.
	Enroll func(*tls.Conn)
	// Guard authorizes calls and requests. The default has no administrators, and rejects users until it gets a user table.
	Guard *Guard
	// Tap is the source of AdminService.Trace. If it is nil, the call is unimplemented.
	Tap *trace.Tap
	// RequestObserver, if set, is called for each request that reaches a replica. It returns nil, or a function that
	// receives the response and the time since the request's frame arrived. Neither may block.
	RequestObserver func(*pb.Request) func(*pb.Response, time.Duration)
	// Audit, if set, receives the audit records in addition to Logger. They cover changes of users, members, primaries and
	// formats.
	Audit *slog.Logger
	// AuditQueue is the queue in front of Audit or, without that, of Logger. While it is full, the node refuses the
	// requests that it would have to record.
	AuditQueue *logqueue.Queue
	// Env provides time and goroutines to streams. The default is the real environment.
	Env env.Env
	// Version is the version of the program, for NodeStatus.
	Version string
	// Transport configures the connections to other nodes. Its Cluster and Logger are set by the node, and so is its
	// Address if it is empty.
	Transport transport.Options
	// RequestsMax limits the requests in flight on one stream. A client may have 32,768 more for parked
	// requests. Further ones get CODE_OVERLOADED.
	RequestsMax int
	// ResponseBytesMax limits the size of the responses queued for one slow client, and ResponseBytesTotal the size for all
	// streams. Half of the total is for read results and half for all other responses. A stream may always use 64 KiB of each
	// half, and beyond that an eighth of what is free. A read over these limits gets CODE_OVERLOADED; if another response does
	// not fit, the stream ends. Actual memory use is higher: a frame that is being sent also exists in marshaled form, and
	// gRPC buffers up to 128 KiB per stream.
	ResponseBytesMax   int
	ResponseBytesTotal int
	// ResponseTimeout is how long a client may take to read one frame of responses, plus the same time for each MiB of the
	// frame. After that its stream ends.
	ResponseTimeout time.Duration
	// HandshakeTimeout is how long a stream may be open before its first frame arrives.
	HandshakeTimeout time.Duration
	// IdleTimeout is how long a connection may have no streams. The connections of clients and nodes always have
	// one.
	IdleTimeout time.Duration
	// SessionsMax and ConnectionsMax limit the concurrent streams and connections; more are refused. By default the
	// limit for connections grows with SessionsMax, since each stream needs a connection.
	SessionsMax    int
	ConnectionsMax int
	// Memory is the first argument of SetMemory. It also sizes the buffers of connections, which never change.
	Memory int64
	// Files, if set, limits the connections further.
	Files *openfiles.Budget
	// EndRestore is set if the node is waiting for a restore to finish. It durably records that the restore has finished, so
	// that the node also serves all clients after a restart.
	EndRestore func() error
	// Restored is set if the node was created for a restore that has finished.
	Restored bool
	// Forming makes the node refuse reads and commits until EndFormation.
	Forming bool
	// Managed, if set, reports whether the coordinator assigns the node's replicas.
	Managed func() bool
	// DiskSpace, if set, measures the file system of the node's data.
	DiskSpace func() (free, total uint64, known bool)
	// Vitals, if set, returns further counters of the node.
	Vitals func() map[string]uint64
	// RecordBackup, if set, is called when a client reports a successful backup. It must not block.
	RecordBackup func()
}

// Validate returns an ErrOptions or *InsecureListenError for the first invalid option, or nil.
func (o Options) Validate() error {
	if (o.Listen == "") == (o.Listener == nil) {
		return fmt.Errorf("%w: exactly one of Listen and Listener must be set", ErrOptions)
	}
	if o.Certificates != nil {
		if err := o.Certificates.CheckNode(o.Cluster, cmp.Or(o.Advertise, o.Listen)); err != nil {
			return fmt.Errorf("%w: %w", ErrOptions, err)
		}
	}
	return o.validateStreams()
}

// validateStreams is Validate without the listener.
func (o Options) validateStreams() error {
	if o.Cluster == [16]byte{} {
		return fmt.Errorf("%w: Cluster is not set", ErrOptions)
	}
	if err := nonnegative.Fields(o); err != nil {
		return fmt.Errorf("%w: %w", ErrOptions, err)
	}
	o = o.withDefaults()
	if minimum := MessageBytesMax + o.controlReserveBytes(); o.ResponseBytesMax < minimum {
		return fmt.Errorf("%w: ResponseBytesMax is %d; the largest response and the reserve for small ones need %d", ErrOptions, o.ResponseBytesMax, minimum)
	}
	if minimum := int(classCount) * (shareDivisor + 1) * MessageBytesMax; o.ResponseBytesTotal < minimum {
		return fmt.Errorf("%w: ResponseBytesTotal is %d; a stream's share fits the largest response only from %d", ErrOptions, o.ResponseBytesTotal, minimum)
	}
	return nil
}

// responsesMax limits the queued responses of a stream: one for each request in flight, and as many rejections.
func (o Options) responsesMax() int { return 2 * o.RequestsMax }

// controlReserveBytes is the part of ResponseBytesMax that read results cannot use.
func (o Options) controlReserveBytes() int { return o.responsesMax() * controlResponseBytes }

func (o Options) withDefaults() Options {
	o.RequestsMax = cmp.Or(o.RequestsMax, RequestsMaxDefault)
	o.ResponseBytesMax = cmp.Or(o.ResponseBytesMax, ResponseBytesMaxDefault)
	o.ResponseBytesTotal = cmp.Or(o.ResponseBytesTotal, ResponseBytesTotalDefault)
	o.ConnectionsMax = cmp.Or(o.ConnectionsMax, max(ConnectionsMaxDefault, o.SessionsMax+ConnectionsMaxDefault-SessionsMaxDefault))
	o.SessionsMax = cmp.Or(o.SessionsMax, SessionsMaxDefault)
	o.ResponseTimeout = cmp.Or(o.ResponseTimeout, ResponseTimeoutDefault)
	o.HandshakeTimeout = cmp.Or(o.HandshakeTimeout, HandshakeTimeoutDefault)
	o.IdleTimeout = cmp.Or(o.IdleTimeout, IdleTimeoutDefault)
	o.Env = env.Or(o.Env)
	if o.Guard == nil {
		o.Guard = NewGuard(nil, o.Env)
	}
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	o.Transport.Cluster, o.Transport.Logger = o.Cluster, o.Logger
	o.Transport.Address = cmp.Or(o.Transport.Address, o.Advertise)
	return o
}

// Handler serves the requests for one replica's group.
type Handler interface {
	// Handle handles a request and must not block. The requests of one stream arrive in the order in which the
	// client sent them; those of different streams arrive concurrently. deadline is when the client stops waiting;
	// zero means never. Handle must lead to one call of respond, from any goroutine, possibly before Handle returns.
	// respond takes ownership of the response, and the node sets its Id. Further calls are ignored.
	Handle(request *pb.Request, deadline time.Time, respond func(*pb.Response))

	// Describe adds the handler's part to its replica's status: serving, counters (the map exists) and, on request,
	// the hash of the state, which may require reading the whole state.
	Describe(status *pb.ReplicaStatus, stateHash bool)
}

// StreamHandler is a Handler that keeps state for streams.
type StreamHandler interface {
	// HandleFrom is Handle with the sender of the request.
	HandleFrom(caller service.Caller, request *pb.Request, deadline time.Time, respond func(*pb.Response))
	// EndSession is called after the last request of a stream. It must not block.
	EndSession(clientStream uint64)
}

// Replica is one replica that a node hosts.
type Replica struct {
	Group   uint32
	Replica uint32 // not 0
	// Incarnation is the incarnation of the replica's data directory.
	Incarnation uint64
	// AddressOf returns the address of a member of the group, or "" if the replica is not a member or its address is
	// unknown. It is called concurrently and must not block. If a handler returns CODE_NOT_PRIMARY without an
	// address, the node adds that of the primary which the Replicator names. nil: no address is known.
	AddressOf  func(replication.ReplicaID) string
	Handler    Handler
	Replicator replication.Replicator
	// Settled reports whether only the members of the group vote.
	Settled func() bool
	// StreamHandler, if set, serves the requests of streams instead of Handler.
	StreamHandler StreamHandler
	// Fenced is as in the replica's datadir.Identity.
	Fenced bool
	// Formats upgrades the replica's format. If it is nil, the replica stays at datadir.FormatFirst.
	Formats Formats
	// Transactions reports on a shard's transactions. It is nil for the coordinator and for a witness.
	Transactions Transactions
	// History is reset at the end of a restore. It is nil for a witness.
	History History
	// Handover, if set, is called before a primary transfer.
	Handover HandoverPreparer
	// Transferred, if set, receives the replica's status after each primary transfer that an operator has requested.
	Transferred *atomic.Pointer[replication.Status]
	// Trace, if set, receives the requests of streams.
	Trace *trace.Probe
	// Disk is set if the Replicator accepts operations on a full disk, and so does not report one.
	Disk *diskspace.Gauge
	// Condition, if set, returns how a sickness of the node affects the replica. It is called for every request.
	Condition func() replicahealth.Condition
	// WellPeers, if set, returns the other members that the node has found to be without a fault.
	WellPeers func() []uint32
	// Shared is the configuration that all members of the group share.
	Shared GroupSettings
}

// CurrentCondition returns the result of Condition, if that is set.
func (r *Replica) CurrentCondition() replicahealth.Condition {
	if r.Condition == nil {
		return replicahealth.Condition{}
	}
	return r.Condition()
}

// HasChosenPrimary reports whether the view of a status is the result of an operator's transfer from this replica.
func (r *Replica) HasChosenPrimary(status *replication.Status) bool {
	if r.Transferred == nil {
		return false
	}
	then := r.Transferred.Load()
	return then != nil && then.Epoch == status.Epoch && then.View == status.View
}

// GroupSettings is the configuration that all members of a group share, beyond what the Replicator's status reports. A joining
// replica copies it.
type GroupSettings struct {
	Placement string // of the cluster
	Leases    bool   // the primary serves reads under a lease
	// Settings are the effective values of the node.toml keys that should be equal on all members. The map is read-only.
	Settings map[string]string
	// CheckMembers, if set, validates a proposed membership before the Replicator does.
	CheckMembers func([]replication.Member) error
}

func (r Replica) validate() error {
	switch {
	case r.Replica == 0:
		return fmt.Errorf("%w: replica 0 of group %d", ErrOptions, r.Group)
	case r.Handler == nil:
		return fmt.Errorf("%w: replica %d of group %d has no Handler", ErrOptions, r.Replica, r.Group)
	case r.Replicator == nil:
		return fmt.Errorf("%w: replica %d of group %d has no Replicator", ErrOptions, r.Replica, r.Group)
	}
	return nil
}
