package operator

import (
	"context"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	pb "github.com/viewline/viewline/proto/viewline/v1"
)

type backupRecorder struct{ admin }

func (*backupRecorder) ReportBackup(context.Context, *pb.ReportBackupRequest) (*pb.ReportBackupResponse, error) {
	return &pb.ReportBackupResponse{}, nil
}

func TestReportBackupNeedsOneMember(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		down := unused(t)
		group := Group{Members: []Member{{Address: down}}}
		require.ErrorContains(t, ReportBackup(t.Context(), group, onNetwork...), down)

		group.Members = append(group.Members, Member{Address: serveAdmin(t, &backupRecorder{})})
		require.NoError(t, ReportBackup(t.Context(), group, onNetwork...))
	})
}
