package operator

import (
	"errors"
	"fmt"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"

	pb "github.com/viewline/viewline/proto/viewline/v1"
)

// ErrDenied means that the caller is not authorized. The request had no effect.
var ErrDenied = errors.New("operator: denied")

// callAdmin makes one call to the admin service at an address, over a new connection.
func callAdmin[T any](address string, dial []grpc.DialOption, ask func(pb.AdminServiceClient) (T, error)) (response T, err error) {
	// The proxy in the environment is for web traffic and cannot reach the nodes.
	options := append([]grpc.DialOption{grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithNoProxy()}, dial...)
	connection, err := grpc.NewClient("passthrough:///"+address, options...)
	if err != nil {
		return response, fmt.Errorf("operator: %w", err)
	}
	defer func() { err = errors.Join(err, connection.Close()) }()
	response, err = ask(pb.NewAdminServiceClient(connection))
	if code := status.Code(err); code == codes.PermissionDenied || code == codes.Unauthenticated {
		return response, fmt.Errorf("%w: %s: %s", ErrDenied, address, status.Convert(err).Message())
	}
	if err != nil {
		return response, fmt.Errorf("operator: %s: %w", address, err)
	}
	return response, nil
}
