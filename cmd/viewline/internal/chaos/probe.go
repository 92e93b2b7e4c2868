package chaos

import (
	"context"
	"errors"
	"fmt"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/verify/process"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
)

const (
	// probesInFlight is the number of requests that a stopped primary has in its socket buffers; a session accepts 256.
	probesInFlight = 200
	// probeMillis is the timeout of each request.
	probeMillis = 5000
)

// probe sends requests directly to one node, without following redirects, in its own session.
type probe struct {
	checker    *stalenessChecker
	group      uint32
	counter    *counter // see counterOn
	connection *grpc.ClientConn
	stream     grpc.BidiStreamingClient[pb.SessionRequest, pb.SessionResponse]

	sent     uint64
	inFlight map[uint64]lowerBound
	// results of the requests after openProbe
	answered, refused int
}

// lowerBound is the oldest state that a response may show.
type lowerBound struct{ acked, highest uint64 }

// openProbe opens the session and sends a first request, so that the node knows the session. ctx limits the lifetime of
// the probe.
func (c *stalenessChecker) openProbe(ctx context.Context, address string, group uint32, dial []grpc.DialOption) (*probe, error) {
	p := &probe{checker: c, group: group, counter: c.counterOn(group), inFlight: map[uint64]lowerBound{}}
	var err error
	dial = append([]grpc.DialOption{grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithNoProxy()}, dial...)
	if p.connection, err = grpc.NewClient("passthrough:///"+address, dial...); err != nil {
		return nil, fmt.Errorf("chaos: probe: %w", err)
	}
	if p.stream, err = pb.NewSessionServiceClient(p.connection).Session(ctx); err == nil {
		if err = p.send(ctx); err == nil {
			err = p.receive()
		}
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("chaos: probe: %w", err), p.close())
	}
	p.answered, p.refused = 0, 0
	return p, nil
}

// send sends one request.
func (p *probe) send(ctx context.Context) error {
	// The bound must precede the timestamp of a snapshot, which need not show later writes.
	now := lowerBound{highest: p.checker.highest.Load()}
	if p.counter != nil {
		now.acked = p.counter.acked.Load()
	}
	request, err := p.nextRequest(ctx)
	if err != nil {
		return err
	}
	p.sent++
	request.Id, request.Group, request.RemainingMillis = p.sent, p.group, probeMillis
	p.inFlight[p.sent] = now
	frame := &pb.SessionRequest{Requests: []*pb.Request{request}}
	if p.sent == 1 {
		frame.Version = 1
	}
	if err := p.stream.Send(frame); err != nil {
		return fmt.Errorf("chaos: probe: %w", err)
	}
	return nil
}

// nextRequest returns a timestamp request for the coordinator. For a shard, it alternates between the two kinds of
// read.
func (p *probe) nextRequest(ctx context.Context) (*pb.Request, error) {
	if p.counter == nil {
		return &pb.Request{Body: &pb.Request_Timestamps{Timestamps: &pb.TimestampsRequest{Count: 1}}}, nil
	}
	oids := [][]byte{[]byte(p.counter.oid)}
	if p.sent%2 == 0 {
		return &pb.Request{Body: &pb.Request_Read{Read: &pb.ReadRequest{Mode: pb.ReadMode_READ_MODE_LATEST, Oids: oids}}}, nil
	}
	var timestamp txn.Timestamp
	err := p.checker.clerk.View(ctx, func(s *clerk.Snapshot) error {
		timestamp = s.Timestamp()
		return nil
	})
	return &pb.Request{Body: &pb.Request_Snapshot{Snapshot: &pb.SnapshotRequest{Timestamp: uint64(timestamp), Oids: oids}}}, err
}

// receive receives and checks at least one response.
func (p *probe) receive() error {
	for {
		frame, err := p.stream.Recv()
		if err != nil {
			return fmt.Errorf("chaos: probe: %w", err)
		}
		for _, response := range frame.GetResponses() {
			if err := p.checkResponse(response); err != nil {
				return err
			}
		}
		if len(frame.GetResponses()) > 0 {
			return nil
		}
	}
}

func (p *probe) checkResponse(response *pb.Response) error {
	bound, known := p.inFlight[response.GetId()]
	if !known {
		return fmt.Errorf("chaos: probe: response %d matches no request", response.GetId())
	}
	delete(p.inFlight, response.GetId())
	switch body := response.GetBody().(type) {
	case *pb.Response_Error:
		p.refused++
		if p.checker.moving && body.Error.GetCode() == pb.Code_CODE_WRONG_SHARD {
			return nil
		}
		return checkRejection(body.Error)
	case *pb.Response_Timestamps:
		p.answered++
		p.checker.observe(txn.Timestamp(body.Timestamps.GetFirst()))
		return checkIncreasing(body.Timestamps.GetFirst(), bound.highest)
	case *pb.Response_Read:
		p.answered++
		return p.checkValue(body.Read.GetValues(), bound)
	case *pb.Response_Snapshot:
		p.answered++
		return p.checkValue(body.Snapshot.GetValues(), bound)
	default:
		return fmt.Errorf("chaos: probe: unexpected response %T", body)
	}
}

func (p *probe) checkValue(values []*pb.Value, bound lowerBound) error {
	if len(values) != 1 {
		return fmt.Errorf("chaos: probe: %d values", len(values))
	}
	return checkFresh(p.counter.oid, parseCounter(values[0].GetValue()), bound.acked)
}

// checkRejection accepts only the errors that a deposed primary may return.
func checkRejection(e *pb.Error) error {
	switch e.GetCode() {
	case pb.Code_CODE_NOT_PRIMARY, pb.Code_CODE_UNAVAILABLE, pb.Code_CODE_OVERLOADED, pb.Code_CODE_DEADLINE, pb.Code_CODE_FUTURE_TIMESTAMP:
		return nil
	default:
		return fmt.Errorf("chaos: probe: unexpected error: %v: %s", e.GetCode(), e.GetMessage())
	}
}

// removedProbes is the number of requests sent to a removed replica.
const removedProbes = 20

// checkRejectsAll checks that a removed replica rejects every request.
func (r *run) checkRejectsAll(ctx context.Context, node process.Node) (err error) {
	limited, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	p, err := r.checker.openProbe(limited, r.network.addressOf(node), node.Group, r.network.dialOptions())
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, p.close()) }()
	for range removedProbes {
		if err := p.send(limited); err != nil {
			return err
		}
	}
	for p.answered+p.refused < removedProbes {
		if err := p.receive(); err != nil {
			return err
		}
	}
	if p.answered > 0 {
		return fmt.Errorf("%w: %v was removed, but served %d of %d requests", ErrMembers, node, p.answered, removedProbes)
	}
	return nil
}

// finish sends requests until probesMin responses have arrived.
func (p *probe) finish(ctx context.Context) error {
	for p.answered+p.refused < probesMin {
		for len(p.inFlight) < probesInFlight && p.answered+p.refused+len(p.inFlight) < probesMin {
			if err := p.send(ctx); err != nil {
				return err
			}
		}
		if err := p.receive(); err != nil {
			return err
		}
	}
	return nil
}

func (p *probe) close() error { return p.connection.Close() }
