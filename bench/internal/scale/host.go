package scale

import (
	"context"
	"slices"
	"time"

	"google.golang.org/grpc"

	"github.com/viewline/viewline/internal/base/env"
	"github.com/viewline/viewline/internal/parts/route"
	"github.com/viewline/viewline/internal/verify/sim/virtual"
	pb "github.com/viewline/viewline/proto/viewline/v1"
)

// phase is a part of a host's scheduling cycle.
type phase uint8

const (
	computing phase = iota // the CPU time of the last phase passes
	polling                // input is received and handled
	flushing               // writers that have yielded send their batches
)

// host is a simulated machine with one core. It is the Env of the code that runs on it.
//
// It follows Go's scheduler on one processor, which runs goroutines that have yielded after the others, and polls the
// network when none is runnable. So batches grow with the load, and no output leaves before the CPU time of its input
// has passed.
type host struct {
	*virtual.Process
	unit    vector
	owed    time.Duration // CPU time that has been charged and has not passed yet
	phase   phase
	waiting int // goroutines in await
}

func newHost(world *virtual.World, name string, unit vector) *host {
	h := &host{Process: world.Machine(name, virtual.Clock{}).Start(), unit: unit}
	h.Go(h.schedule)
	return h
}

func (h *host) schedule() {
	for {
		h.Block(func() bool { return h.waiting > 0 || h.owed > 0 })
		for _, h.phase = range []phase{polling, flushing} {
			h.sleep(time.Nanosecond) // time advances only when all goroutines are blocked
			h.phase = computing
			if owed := h.owed; owed > 0 {
				h.owed = 0
				h.Machine().Freeze(owed)
				h.sleep(owed)
			}
		}
	}
}

func (h *host) sleep(wait time.Duration) { _ = env.Sleep(context.Background(), h, wait) }

func (h *host) await(p phase) {
	if h.unit == (vector{}) { // CPU time is free
		return
	}
	h.waiting++
	h.Block(func() bool { return h.phase == p })
	h.waiting--
}

// Yield is called by env.Yield.
func (h *host) Yield() { h.await(flushing) }

func (h *host) charge(kind int, amount float64) {
	micros := amount * h.unit[kind]
	h.owed += time.Duration(micros * float64(time.Microsecond))
}

func (h *host) send(stream messageStream, message any) error {
	h.charge(workMessage, 1)
	return stream.SendMsg(message)
}

func (h *host) receive(stream messageStream, message any) error {
	if err := stream.RecvMsg(message); err != nil {
		return err
	}
	h.await(polling)
	h.charge(workMessage, 1)
	switch m := message.(type) {
	case *pb.SessionResponse:
		h.charge(workRequest, float64(len(m.GetResponses())))
	case *pb.SessionRequest:
		for _, request := range m.GetRequests() {
			if request.GetGroup() == route.CoordinatorGroup {
				h.charge(workTimestamp, 1)
			} else {
				h.charge(workRequest, 1)
			}
		}
	}
	return nil
}

// RegisterService registers a service whose streams consume the host's CPU.
func (h *host) RegisterService(description *grpc.ServiceDesc, server any) {
	metered := *description
	metered.Streams = slices.Clone(description.Streams)
	for i, d := range description.Streams {
		metered.Streams[i].Handler = func(server any, s grpc.ServerStream) error { return d.Handler(server, serverStream{s, h}) }
	}
	h.Process.RegisterService(&metered, server)
}

// openRouter returns a router whose streams consume the host's CPU. It waits for the coordinator.
func (h *host) openRouter() (*route.Router, error) {
	return route.Open(context.Background(), route.Options{
		Cluster: clusterID(), Env: h, Coordinators: []string{address(0), address(1), address(2)},
		Connect: func(address string) (route.Connection, error) { return connection{h.Connect(address), h}, nil },
	})
}

type messageStream interface {
	SendMsg(message any) error
	RecvMsg(message any) error
}

type serverStream struct {
	grpc.ServerStream
	host *host
}

func (s serverStream) SendMsg(message any) error { return s.host.send(s.ServerStream, message) }
func (s serverStream) RecvMsg(message any) error { return s.host.receive(s.ServerStream, message) }

type clientStream struct {
	grpc.ClientStream
	host *host
}

func (s clientStream) SendMsg(message any) error { return s.host.send(s.ClientStream, message) }
func (s clientStream) RecvMsg(message any) error { return s.host.receive(s.ClientStream, message) }

type connection struct {
	*virtual.Connection
	host *host
}

func (c connection) NewStream(ctx context.Context, d *grpc.StreamDesc, method string, _ ...grpc.CallOption) (grpc.ClientStream, error) {
	stream, err := c.Connection.NewStream(ctx, d, method)
	return clientStream{stream, c.host}, err
}
