package virtual

import (
	"context"
	"fmt"
	"io"
	"slices"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
)

// Codec encodes and decodes messages. The receiver owns the encoded bytes.
type Codec interface {
	Marshal(message any) ([]byte, error)
	Unmarshal(data []byte, message any) error
}

type protobuf struct{}

func (protobuf) Marshal(message any) ([]byte, error) { return proto.Marshal(message.(proto.Message)) }

func (protobuf) Unmarshal(data []byte, message any) error {
	return proto.Unmarshal(data, message.(proto.Message))
}

// Connection makes gRPC calls to one address. Like a grpc.ClientConn it connects when it is used.
type Connection struct {
	process *Process
	address string
	session *session
	closed  bool
}

var _ grpc.ClientConnInterface = (*Connection)(nil)

// Connect returns a connection to the machine of that name.
func (p *Process) Connect(address string) *Connection {
	return &Connection{process: p, address: address}
}

// Close ends the connection and its calls.
func (c *Connection) Close() error {
	c.closed = true
	if c.session != nil && !c.process.dead {
		c.session.lost(c.process)
	}
	return nil
}

// sessionState is the state of a session as its client sees it.
type sessionState uint8

const (
	dialing sessionState = iota
	open
	broken
)

// session models a TCP connection. Each side learns of the other's actions after a delay.
type session struct {
	state          sessionState
	reason         error // of broken
	client, server *Process
	up, down       *pipe
	calls          []*clientStream
	served         []*serverStream
}

// dial returns an open session, or the reason why there is none.
func (c *Connection) dial(ctx context.Context) (*session, error) {
	p, w := c.process, c.process.world
	if c.closed {
		return nil, status.Error(codes.Canceled, "grpc: the client connection is closing")
	}
	if c.session == nil || c.session.state == broken {
		c.session = &session{client: p}
		at := slices.IndexFunc(w.machines, func(m *Machine) bool { return m.name == c.address })
		if at < 0 {
			c.session.refuse(c.address, "no such host")
		} else {
			c.session.connect(w.machines[at])
		}
	}
	s := c.session
	p.Block(func() bool { return s.state != dialing || ctx.Err() != nil })
	if s.state == open {
		return s, nil
	}
	if s.state == dialing {
		return nil, status.FromContextError(ctx.Err()).Err()
	}
	return nil, s.reason
}

func (s *session) refuse(address, why string) {
	s.state = broken
	s.reason = status.Errorf(codes.Unavailable, `connection error: desc = "transport: Error while dialing: dial %s: %s"`, address, why)
}

func (s *session) connect(to *Machine) {
	from := s.client.machine
	s.up, s.down = s.client.world.pipe(from, to), s.client.world.pipe(to, from)
	s.client.sessions = append(s.client.sessions, s)
	s.up.send(func() {
		if s.server = to.process; s.server == nil || s.server.services == nil {
			s.server = nil
			s.down.send(func() { s.refuse(to.name, "connection refused") })
			return
		}
		s.server.sessions = append(s.server.sessions, s)
		s.down.send(func() {
			if s.state == dialing {
				s.state = open
			}
		})
	})
}

// lost is called when one side closes the connection or crashes. The other side is notified after a delay.
func (s *session) lost(side *Process) {
	if side == s.client {
		s.fail()
		if s.up != nil {
			s.up.send(s.hangUp)
		}
	} else {
		s.hangUp()
		s.down.send(s.fail)
	}
}

// fail ends the client's side.
func (s *session) fail() {
	if s.state == broken {
		return
	}
	s.state, s.reason = broken, status.Error(codes.Unavailable, "error reading from server: EOF")
	for _, c := range s.calls {
		c.finish(s.reason)
	}
	s.calls = nil
	s.client.sessions = slices.DeleteFunc(s.client.sessions, func(other *session) bool { return other == s })
}

// hangUp ends the server's side.
func (s *session) hangUp() {
	if s.server == nil {
		return
	}
	for _, served := range s.served {
		served.cancelByClient()
	}
	s.served = nil
	s.server.sessions = slices.DeleteFunc(s.server.sessions, func(other *session) bool { return other == s })
}

// Sever breaks all connections between two machines. The two sides notice at different times.
func (w *World) Sever(a, b *Machine) {
	for _, from := range []*Machine{a, b} {
		if from.process == nil {
			continue
		}
		for _, s := range from.process.sessions {
			if s.client.machine != from || s.up.to != a && s.up.to != b {
				continue
			}
			w.after(w.latency(), s.client, true, s.fail)
			if s.server != nil {
				w.after(w.latency(), s.server, true, s.hangUp)
			}
		}
	}
}

// service is a gRPC service that a process has registered.
type service struct {
	description *grpc.ServiceDesc
	server      any
}

var _ grpc.ServiceRegistrar = (*Process)(nil)

// RegisterService implements grpc.ServiceRegistrar. From now on, the process accepts connections.
func (p *Process) RegisterService(description *grpc.ServiceDesc, server any) {
	if p.services == nil {
		p.services = map[string]service{}
	}
	p.services[description.ServiceName] = service{description, server}
}

// serve runs the handler of a method and returns its error.
func (p *Process) serve(stream *serverStream, name, method string) error {
	s, known := p.services[name]
	if !known {
		return status.Errorf(codes.Unimplemented, "unknown service %s", name)
	}
	for i := range s.description.Streams {
		if d := &s.description.Streams[i]; d.StreamName == method {
			return d.Handler(s.server, stream)
		}
	}
	for i := range s.description.Methods {
		if d := &s.description.Methods[i]; d.MethodName == method {
			reply, err := d.Handler(s.server, stream.ctx, stream.RecvMsg, nil)
			if err != nil {
				return err
			}
			return stream.SendMsg(reply)
		}
	}
	return status.Errorf(codes.Unimplemented, "unknown method %s for service %s", method, name)
}

// Invoke implements grpc.ClientConnInterface.
func (c *Connection) Invoke(ctx context.Context, method string, request, reply any, _ ...grpc.CallOption) error {
	stream, err := c.NewStream(ctx, nil, method)
	if err != nil {
		return err
	}
	if err := stream.SendMsg(request); err != nil && err != io.EOF { //nolint:errorlint // RecvMsg has the reason then
		return err
	}
	_ = stream.CloseSend()
	if err := stream.RecvMsg(reply); err != io.EOF { //nolint:errorlint // as documented
		return err
	}
	return status.Error(codes.Internal, "the server sent no response")
}

// NewStream implements grpc.ClientConnInterface.
func (c *Connection) NewStream(ctx context.Context, _ *grpc.StreamDesc, method string, _ ...grpc.CallOption) (grpc.ClientStream, error) {
	s, err := c.dial(ctx)
	if err != nil {
		return nil, err
	}
	call := &clientStream{stream: stream{process: c.process, ctx: ctx, out: s.up}, session: s}
	s.calls = append(s.calls, call)
	if ctx.Done() != nil {
		c.process.calls = append(c.process.calls, call)
	}
	served := &serverStream{client: call, stream: stream{process: s.server, out: s.down}}
	call.server = served
	sent, _ := metadata.FromOutgoingContext(ctx)
	sent = sent.Copy()
	s.up.send(func() { served.begin(sent, method) })
	return call, nil
}

// String names the two sides.
func (s *session) String() string { return fmt.Sprintf("%s to %s", s.up.from.name, s.up.to.name) }
