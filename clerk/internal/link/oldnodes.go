package link

import (
	"context"

	"google.golang.org/grpc"

	"github.com/viewline/viewline/internal/parts/route"
	"github.com/viewline/viewline/internal/parts/wire"
	pb "github.com/viewline/viewline/proto/viewline/v1"
)

// RefuseOldNodes returns the dial option with which a clerk refuses a node that may serve shards below
// wire.FormatServed. They would silently ignore parts of its requests.
func RefuseOldNodes() grpc.DialOption {
	return grpc.WithChainStreamInterceptor(func(
		ctx context.Context, desc *grpc.StreamDesc, connection *grpc.ClientConn, method string, open grpc.Streamer,
		options ...grpc.CallOption,
	) (grpc.ClientStream, error) {
		stream, err := open(ctx, desc, connection, method, options...)
		if err != nil || method != pb.SessionService_Session_FullMethodName {
			return stream, err
		}
		return &checkedSession{ClientStream: stream}, nil
	})
}

// checkedSession fails at the greeting of an old node, and so before any request is sent.
type checkedSession struct {
	grpc.ClientStream
	greeted bool
}

func (s *checkedSession) RecvMsg(message any) error {
	if err := s.ClientStream.RecvMsg(message); err != nil || s.greeted {
		return err
	}
	s.greeted = true
	if message.(*pb.SessionResponse).GetShardFormat() < wire.FormatServed {
		const advice = "a node runs release 1.4.0 or older; stop all nodes, and start them with this release"
		return &route.Error{Code: pb.Code_CODE_VERSION, Message: advice}
	}
	return nil
}
