package backends

import (
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net"
	"os"
	"runtime/pprof"
	"slices"
	"syscall"
	"time"

	"google.golang.org/grpc"

	"github.com/viewline/viewline/internal/base/sys/platform"
	"github.com/viewline/viewline/internal/parts/health/counters"
	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/replication/transport"
)

const (
	// The replicas' ports are below the ephemeral range, so that a restarted replica finds its port free.
	portMin, portMax = 10_000, 32_000
	portTriesMax     = 200
	// listenTimeout is how long the port of a killed process may stay in use.
	listenTimeout = 5 * time.Second
	listenBackoff = 10 * time.Millisecond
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

// listenAt listens at an address, or at any port on loopback.
func listenAt(address string) (*replica, error) {
	listen := listenSomewhere
	if address != "" {
		listen = func() (net.Listener, error) { return listenAgain(address) }
	}
	listener, err := listen()
	if err != nil {
		return nil, fmt.Errorf("backends: %w", err)
	}
	return &replica{listener: listener, machine: newRegisters()}, nil
}

func listenSomewhere() (listener net.Listener, err error) {
	for range portTriesMax {
		if listener, err = net.Listen("tcp", fmt.Sprintf("127.0.0.1:%d", portMin+rand.IntN(portMax-portMin))); err == nil {
			return listener, nil
		}
	}
	return nil, err
}

func listenAgain(address string) (net.Listener, error) {
	for began := time.Now(); ; time.Sleep(listenBackoff) {
		listener, err := net.Listen("tcp", address)
		if !errors.Is(err, syscall.EADDRINUSE) || time.Since(began) > listenTimeout {
			return listener, err
		}
	}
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
		self: o.Self, members: members, group: r.group, directory: o.Directory, durability: o.Durability, terms: o.Terms,
		machine: r.machine, logger: logger, primary: o.Primary,
	}
	if o.Create {
		if err := chosen.create(options); err != nil {
			return err
		}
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
		Applied: status.Applied, Log: status.Log, State: r.machine.now(),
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

func (s *server) startProfile(r profileRequest) (none any, err error) {
	if s.profile != nil {
		return nil, errors.New("backends: a profile is already running")
	}
	file, err := os.Create(r.File)
	if err != nil {
		return nil, fmt.Errorf("backends: profile: %w", err)
	}
	if err := pprof.StartCPUProfile(file); err != nil {
		return nil, errors.Join(fmt.Errorf("backends: profile: %w", err), file.Close())
	}
	s.profile = file
	return nil, nil
}

// endProfile stops the CPU profile, if one is running.
func (s *server) endProfile() error {
	if s.profile == nil {
		return nil
	}
	pprof.StopCPUProfile()
	err := s.profile.Close()
	s.profile = nil
	return err
}

// cpuSeconds returns the CPU time of this process, in user and kernel mode.
func cpuSeconds() (float64, error) {
	used, err := platform.CPUTime()
	return used.Seconds(), err
}
