package model

import (
	"context"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	pb "github.com/viewline/viewline/proto/viewline/v1"
)

func wrapStreams(wrap func(grpc.ClientStream) grpc.ClientStream) grpc.DialOption {
	return grpc.WithChainStreamInterceptor(func(
		ctx context.Context, desc *grpc.StreamDesc, connection *grpc.ClientConn, method string, open grpc.Streamer,
		options ...grpc.CallOption,
	) (grpc.ClientStream, error) {
		stream, err := open(ctx, desc, connection, method, options...)
		return wrap(stream), err
	})
}

// BeforeRequests returns an interceptor that calls a function before each request of a clerk is sent.
func BeforeRequests(before func(*pb.Request)) grpc.DialOption {
	return wrapStreams(func(s grpc.ClientStream) grpc.ClientStream { return observedStream{s, before} })
}

type observedStream struct {
	grpc.ClientStream
	before func(*pb.Request)
}

// SendMsg is part of grpc.ClientStream.
func (s observedStream) SendMsg(message any) error {
	frame, _ := message.(*pb.SessionRequest)
	for _, request := range frame.GetRequests() {
		s.before(request)
	}
	return s.ClientStream.SendMsg(message)
}

// DelayCommits returns an interceptor that delays each commit or prepare that already has its timestamp, by the result
// of a function. Later requests overtake it, as they may when a clerk reconnects.
func DelayCommits(delay func() time.Duration) grpc.DialOption {
	return wrapStreams(func(s grpc.ClientStream) grpc.ClientStream {
		return delayingStream{s, delay, make(chan struct{}, 1)}
	})
}

type delayingStream struct {
	grpc.ClientStream
	delay   func() time.Duration
	sending chan struct{} // a lock; waiting for a mutex would stop virtual time
}

// SendMsg is part of grpc.ClientStream.
func (s delayingStream) SendMsg(message any) error {
	frame, _ := message.(*pb.SessionRequest)
	if len(frame.GetRequests()) == 0 {
		return s.send(message)
	}
	prompt := &pb.SessionRequest{}
	for _, request := range frame.GetRequests() {
		if request.GetCommitOnePhase() == nil && request.GetPrepareTxn() == nil {
			prompt.Requests = append(prompt.Requests, request)
			continue
		}
		late := &pb.SessionRequest{Requests: []*pb.Request{proto.CloneOf(request)}}
		time.AfterFunc(s.delay(), func() { _ = s.send(late) }) // RecvMsg reports a broken stream
	}
	if len(prompt.GetRequests()) == 0 {
		return nil
	}
	return s.send(prompt)
}

func (s delayingStream) send(message any) error {
	s.sending <- struct{}{}
	defer func() { <-s.sending }()
	return s.ClientStream.SendMsg(message)
}
