package operator

import (
	"context"
	"errors"
	"fmt"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"

	"github.com/viewline/viewline/internal/base/ctxerr"
	"github.com/viewline/viewline/internal/base/env"
	"github.com/viewline/viewline/internal/parts/access/forward"
	pb "github.com/viewline/viewline/proto/viewline/v1"
)

// ErrDenied means that the caller is not authorized. The request had no effect.
var ErrDenied = errors.New("operator: denied")

// newConnection returns a connection to a node, which connects on first use.
func newConnection(address string, dial []grpc.DialOption) (*grpc.ClientConn, error) {
	address, dial = forward.Resolve(address, dial)
	// The proxy in the environment is for web traffic and cannot reach the nodes.
	options := append([]grpc.DialOption{grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithNoProxy()}, dial...)
	connection, err := grpc.NewClient("passthrough:///"+address, options...)
	if err != nil {
		return nil, fmt.Errorf("operator: %w", err)
	}
	return connection, nil
}

// callAdmin makes one call to the admin service at an address, over a new connection unless dial has a Pool.
func callAdmin[T any](address string, dial []grpc.DialOption, ask func(pb.AdminServiceClient) (T, error)) (T, error) {
	return call(address, dial, pb.NewAdminServiceClient, ask)
}

// StreamAdmin calls use with the admin service at an address, over a connection with keepalives. A denial is an ErrDenied.
func StreamAdmin(address string, dial []grpc.DialOption, use func(pb.AdminServiceClient) error) error {
	_, err := callAdmin(address, longLived(dial), func(admin pb.AdminServiceClient) (any, error) { return nil, use(admin) })
	return err
}

// call is callAdmin for any service.
func call[C, T any](address string, dial []grpc.DialOption, newClient func(grpc.ClientConnInterface) C, ask func(C) (T, error)) (response T, err error) {
	connection, release, err := connect(address, dial)
	if err != nil {
		return response, err
	}
	defer func() { err = errors.Join(err, release()) }()
	response, err = ask(newClient(connection))
	if code := status.Code(err); code == codes.PermissionDenied || code == codes.Unauthenticated {
		return response, fmt.Errorf("%w: %s: %s", ErrDenied, address, status.Convert(err).Message())
	}
	if err != nil {
		return response, fmt.Errorf("operator: %s: %w", address, err)
	}
	return response, nil
}

// The interval between two attempts of Poll is a fifth of the time waited so far, within these bounds: every attempt connects to
// the nodes again.
const (
	pollInterval    = 20 * time.Millisecond
	pollIntervalMax = 250 * time.Millisecond
)

// probeTimeout is the short timeout for each attempt of a polling loop, so that a paused process does not stall the loop.
const probeTimeout = 500 * time.Millisecond

// Final wraps an error that Poll must not retry.
type Final struct{ Err error }

// Error returns the text of the wrapped error.
func (f Final) Error() string { return f.Err.Error() }

// Unwrap returns the wrapped error.
func (f Final) Unwrap() error { return f.Err }

// Poll repeats a function, with backoff, until it succeeds, returns a Final, or ctx ends. In the last case it returns
// the context's error and the last error that the context did not cause.
func Poll(ctx context.Context, try func() error) error { return PollEvery(ctx, pollInterval, try) }

// PollEvery is Poll with another first interval, for a function that needs no connection.
func PollEvery(ctx context.Context, interval time.Duration, try func() error) error {
	start := time.Now()
	var last error
	for {
		err := try()
		var final Final
		if err == nil || errors.As(err, &final) {
			return err
		}
		if last == nil || ctx.Err() == nil {
			last = err
		}
		if !env.Pause(ctx, min(max(time.Since(start)/5, interval), pollIntervalMax)) {
			return fmt.Errorf("%w: %w", ctxerr.Cause(ctx), last)
		}
	}
}
