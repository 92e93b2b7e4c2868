package virtual

import (
	"context"
	"io"
	"slices"
	"strings"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"
)

// windowBytes is the flow-control window: the bytes that may be in flight or unread in one direction of a stream. A
// longer message is accepted if the window is not full.
const windowBytes = 64 << 10

// stream is one side of a call.
type stream struct {
	process *Process
	ctx     context.Context
	out     *pipe
	inbox   [][]byte
	ended   bool // the other side sends no more
	unread  int  // bytes that this side has sent and the other one has not read
	full    bool // this side is blocked by flow control
}

// take decodes the next message, and reports whether there was one.
func (s *stream) take(message any, from *stream) (ok bool, err error) {
	if len(s.inbox) == 0 {
		return false, nil
	}
	data := s.inbox[0]
	s.inbox = slices.Delete(s.inbox, 0, 1)
	from.unread -= len(data)
	if from.full {
		from.full = false
		s.out.send(func() {}) // wakes the sender
	}
	return true, s.process.world.options.Codec.Unmarshal(data, message)
}

// put sends a message once flow control allows it. over reports that the receiver is gone.
func (s *stream) put(message any, to *stream, over func() bool) error {
	data, err := s.process.world.options.Codec.Marshal(message)
	if err != nil {
		return status.Error(codes.Internal, err.Error())
	}
	if s.unread >= windowBytes {
		s.process.Block(func() bool {
			s.full = s.unread >= windowBytes
			return !s.full || over()
		})
	}
	if over() {
		return io.EOF
	}
	s.unread += len(data)
	s.process.world.Fold(uint64(len(data)))
	s.out.send(func() { to.inbox = append(to.inbox, data) })
	return nil
}

// clientStream implements grpc.ClientStream.
type clientStream struct {
	stream
	session    *session
	server     *serverStream
	result     error
	finished   bool
	sendClosed bool // CloseSend was called
}

// Header implements grpc.ClientStream. The simulated servers send no headers.
func (c *clientStream) Header() (metadata.MD, error) { return metadata.MD{}, nil }

// Trailer implements grpc.ClientStream.
func (c *clientStream) Trailer() metadata.MD { return metadata.MD{} }

// Context implements grpc.ClientStream.
func (c *clientStream) Context() context.Context { return c.ctx }

// CloseSend implements grpc.ClientStream.
func (c *clientStream) CloseSend() error {
	if !c.sendClosed && !c.finished && !c.process.dead {
		c.sendClosed = true
		c.out.send(func() { c.server.ended = true })
	}
	return nil
}

// SendMsg implements grpc.ClientStream.
func (c *clientStream) SendMsg(message any) error {
	return c.put(message, &c.server.stream, func() bool { return c.finished || c.process.dead || c.ctx.Err() != nil })
}

// RecvMsg implements grpc.ClientStream.
func (c *clientStream) RecvMsg(message any) error {
	c.process.Block(func() bool { return len(c.inbox) > 0 || c.finished || c.ctx.Err() != nil })
	if err := c.ctx.Err(); err != nil {
		return status.FromContextError(err).Err()
	}
	if ok, err := c.take(message, &c.server.stream); ok {
		return err
	}
	if c.result == nil {
		return io.EOF
	}
	return c.result
}

// finish is called when the call is over.
func (c *clientStream) finish(result error) {
	if !c.finished {
		c.finished, c.result = true, result
	}
}

// over reports whether the call has finished. If its context has ended, over finishes the call and notifies the server.
func (c *clientStream) over() bool {
	if !c.finished && c.ctx.Err() != nil {
		c.finish(status.FromContextError(c.ctx.Err()).Err())
		c.session.calls = slices.DeleteFunc(c.session.calls, func(other *clientStream) bool { return other == c })
		c.out.send(c.server.cancelByClient)
	}
	return c.finished
}

// serverStream implements grpc.ServerStream.
type serverStream struct {
	stream
	client *clientStream
	cancel context.CancelFunc
	left   bool // the client has gone
}

// begin starts the method's handler.
func (s *serverStream) begin(sent metadata.MD, method string) {
	from := peer.NewContext(context.Background(), &peer.Peer{Addr: address(s.client.process.machine.name)})
	session := s.client.session
	if s.process.dead || s.left {
		return
	}
	session.served = append(session.served, s)
	s.ctx, s.cancel = context.WithCancel(metadata.NewIncomingContext(from, sent))
	name, function, _ := strings.Cut(strings.TrimPrefix(method, "/"), "/")
	s.process.Go(func() {
		err := s.process.serve(s, name, function)
		s.cancel()
		if s.left || s.process.dead {
			return
		}
		s.left = true
		session.served = slices.DeleteFunc(session.served, func(other *serverStream) bool { return other == s })
		if err != nil {
			err = status.Convert(err).Err()
		}
		s.out.send(func() {
			s.client.finish(err)
			session.calls = slices.DeleteFunc(session.calls, func(other *clientStream) bool { return other == s.client })
		})
	})
}

// cancelByClient is called when the client has canceled the call or disconnected.
func (s *serverStream) cancelByClient() {
	s.left = true
	if s.cancel != nil {
		s.cancel()
	}
}

var _ grpc.ServerStream = (*serverStream)(nil)

// SetHeader implements grpc.ServerStream.
func (s *serverStream) SetHeader(metadata.MD) error { return nil }

// SendHeader implements grpc.ServerStream.
func (s *serverStream) SendHeader(metadata.MD) error { return nil }

// SetTrailer implements grpc.ServerStream.
func (s *serverStream) SetTrailer(metadata.MD) {}

// Context implements grpc.ServerStream.
func (s *serverStream) Context() context.Context { return s.ctx }

// SendMsg implements grpc.ServerStream.
func (s *serverStream) SendMsg(message any) error {
	if err := s.put(message, &s.client.stream, func() bool { return s.left || s.process.dead }); err != nil {
		return status.Error(codes.Unavailable, "transport is closing")
	}
	return nil
}

// RecvMsg implements grpc.ServerStream.
func (s *serverStream) RecvMsg(message any) error {
	s.process.Block(func() bool { return len(s.inbox) > 0 || s.ended || s.left })
	if s.left {
		return status.Error(codes.Canceled, context.Canceled.Error())
	}
	if ok, err := s.take(message, &s.client.stream); ok {
		return err
	}
	return io.EOF
}

// address is a machine's name as a net.Addr.
type address string

// Network implements net.Addr.
func (address) Network() string { return "virtual" }

// String returns the name.
func (a address) String() string { return string(a) }
