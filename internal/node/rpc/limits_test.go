package rpc_test

import (
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	pb "github.com/viewline/viewline/proto/viewline/v1"
)

// The numbers in this file are those of docs/guide/TRANSACTIONS.md and docs/internals/FORMATS.md, as literals.

// TestTooManyStreams tests this limit with a smaller option.
func TestDefaultStreamLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		require.EqualValues(t, 4096, start(t, nil).counter("sessions_max"))
	})
}

// ofSize returns the message that build makes from as much padding as gives it this encoded size.
func ofSize[M proto.Message](t *testing.T, size int, build func(padding int) M) M {
	t.Helper()
	message := build(size - (proto.Size(build(size)) - size))
	require.Equal(t, size, proto.Size(message))
	return message
}

func TestResponseSizeLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := start(t, nil)
		c := h.clientStream(t)
		for size, want := range map[int]pb.Code{20 << 20: 0, 20<<20 + 1: pb.Code_CODE_LIMIT} {
			id := uint64(1 + size%2)
			c.send(bound(id))
			h.handler.take(1)[0].respond(ofSize(t, size, func(padding int) *pb.Response {
				response := reading(padding)
				response.Id = id
				return response
			}))
			require.Equal(t, want, c.next().GetError().GetCode(), "%d bytes", size)
		}
	})
}

// A node has one limit for clients and replicas: 20 MiB and twice 64 KiB.
func TestIncomingMessageSizeLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := start(t, nil)
		h.handler.answer(func(*pb.Request) *pb.Response { return reading(0) })
		for size, want := range map[int]codes.Code{20<<20 + 128<<10: codes.OK, 20<<20 + 128<<10 + 1: codes.ResourceExhausted} {
			c := h.clientStream(t)
			_ = c.Send(ofSize(t, size, func(padding int) *pb.SessionRequest { // Recv has the error
				read := &pb.Request_Read{Read: &pb.ReadRequest{Oids: [][]byte{make([]byte, padding)}}}
				return &pb.SessionRequest{Requests: []*pb.Request{{Id: 1, Group: 5, Body: read}}}
			}))
			_, err := c.Recv()
			require.Equal(t, want, status.Code(err), "%d bytes", size)
		}
	})
}
