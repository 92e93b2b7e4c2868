package backends

import (
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"slices"

	"google.golang.org/grpc"

	"github.com/viewline/viewline/internal/base/sys/platform"
	"github.com/viewline/viewline/internal/parts/health/counters"
	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/replication/transport"
)

// replica is a replica with its listener, server and transport.
type replica struct {
	listener   net.Listener
	transport  *transport.Transport
	server     *grpc.Server
	serving    chan error
	group      *transport.Group
	replicator Subject // nil before open
	machine    *registers
}

// newReplica returns a replica that listens on loopback, and is not yet open.
func newReplica() (*replica, error) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil, fmt.Errorf("backends: %w", err)
	}
	return &replica{listener: listener, machine: newRegisters()}, nil
}

func (r *replica) address() string { return r.listener.Addr().String() }

// open opens the replica, which is listening already.
func (r *replica) open(chosen backend, o openRequest, filter *frameFilter) error {
	logger := slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelWarn}))
	var err error
	r.transport, err = transport.New(transport.Options{Cluster: [16]byte{1}, Logger: logger, Pass: filter.pass})
	if err != nil {
		return err
	}
	addresses := map[uint32]string{}
	members := make([]replication.ReplicaID, 0, len(o.Members))
	for id, address := range o.Members {
		addresses[uint32(id)], members = address, append(members, id)
	}
	slices.Sort(members)
	local := transport.Local{Group: 1, Replica: uint32(o.Self), Backend: chosen.wire, Detours: o.Detours}
	if r.group, err = r.transport.Group(local, addresses); err != nil {
		return err
	}
	options := openOptions{
		self: o.Self, members: members, group: r.group, directory: o.Directory, terms: o.Terms,
		machine: r.machine, logger: logger,
	}
	if err := chosen.create(options); err != nil {
		return err
	}
	r.serve()
	r.replicator, err = chosen.open(options)
	return err
}

// serve receives what the other replicas send.
func (r *replica) serve() {
	r.server = grpc.NewServer(transport.Options{}.ServerOptions()...)
	r.transport.RegisterServer(r.server)
	r.serving = make(chan error, 1)
	go func() { r.serving <- r.server.Serve(r.listener) }()
}

// meter reads all measurements.
func (r *replica) meter() (Meter, error) {
	status, carried := r.replicator.Status(), counters.OfTransport(r.transport.Counters())
	cpu, err := cpuSeconds()
	if err != nil {
		return Meter{}, fmt.Errorf("backends: CPU time: %w", err)
	}
	m := Meter{
		CPUSeconds: cpu, Fsyncs: counters.OfReplication(status.Counters).Fsyncs,
		Frames: carried.FramesSent, Flushes: carried.MessagesSent,
		Bytes: carried.BytesSent, BytesReceived: carried.BytesReceived, BytesFetched: carried.CheckpointBytesFetched,
		Leading: status.Leading, Protocol: status.Protocol, View: status.View, Commit: status.Commit,
		Applied: status.Applied, State: r.machine.now(),
	}
	if status.Failure != nil {
		m.Failure = status.Failure.Error()
	}
	return m, nil
}

// close closes the replica.
func (r *replica) close() error {
	var err error
	if r.replicator != nil {
		err = r.replicator.Close()
	}
	if r.group != nil {
		r.group.Close()
	}
	if r.transport != nil {
		err = errors.Join(err, r.transport.Close())
	}
	if r.server == nil {
		return errors.Join(err, r.listener.Close())
	}
	r.server.Stop() // this closes the listener
	return errors.Join(err, <-r.serving)
}

// cpuSeconds returns the CPU time of this process, in user and kernel mode.
func cpuSeconds() (float64, error) {
	used, err := platform.CPUTime()
	return used.Seconds(), err
}
