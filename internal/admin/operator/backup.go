package operator

import (
	"context"
	"encoding/hex"
	"fmt"
	"slices"
	"sync"

	"google.golang.org/grpc"

	pb "github.com/viewline/viewline/proto/viewline/v1"
)

// ReportBackup tells the members of the coordinator that a backup has just succeeded. It fails if none has recorded
// that.
func ReportBackup(ctx context.Context, coordinator Group, dial ...grpc.DialOption) error {
	cluster, err := hex.DecodeString(coordinator.Cluster)
	if err != nil {
		return fmt.Errorf("operator: cluster id: %w", err)
	}
	report := func(admin pb.AdminServiceClient) (*pb.ReportBackupResponse, error) {
		return admin.ReportBackup(ctx, &pb.ReportBackupRequest{Cluster: cluster})
	}
	errs := make([]error, len(coordinator.Members))
	var wg sync.WaitGroup
	for i, member := range coordinator.Members {
		wg.Go(func() { _, errs[i] = callAdmin(member.Address, dial, report) })
	}
	wg.Wait()
	if len(errs) == 0 || slices.Contains(errs, nil) {
		return nil
	}
	return errs[0]
}
