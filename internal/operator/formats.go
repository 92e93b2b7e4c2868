package operator

import (
	"context"
	"errors"
	"fmt"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	pb "github.com/viewline/viewline/proto/viewline/v1"
)

// confirmTimeout limits how long a member may take to write its directory's format.
const confirmTimeout = 5 * time.Second

// errOlderRelease means that the node's release does not support format upgrades.
var errOlderRelease = errors.New("its node runs an older release")

// ConfirmFormat makes the node at an address raise the format of a replica's data directory. It returns nil only once that is
// durable. Only the group's primary may call it.
func ConfirmFormat(ctx context.Context, address string, request *pb.ConfirmFormatRequest, dial ...grpc.DialOption) error {
	ctx, cancel := context.WithTimeout(ctx, confirmTimeout)
	defer cancel()
	if address == "" {
		return errors.New("operator: its address is unknown")
	}
	response, err := callAdmin(address, dial, func(client pb.AdminServiceClient) (*pb.ConfirmFormatResponse, error) {
		return client.ConfirmFormat(ctx, request)
	})
	switch {
	case status.Code(err) == codes.Unimplemented:
		return errOlderRelease
	case err != nil:
		return err
	case response.GetError() != nil:
		return fmt.Errorf("operator: %s", response.GetError().GetMessage())
	}
	return nil
}
