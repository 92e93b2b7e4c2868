package rpc

import (
	"bytes"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	"github.com/viewline/viewline/internal/access"
	pb "github.com/viewline/viewline/proto/viewline/v1"
)

// Denied calls must not push genuine records out of the log. Suppressed records are counted.
func TestDeniedCallersDoNotFillTheAuditLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var audit bytes.Buffer
		n, err := NewStreamServer(Options{Cluster: [16]byte{1}, Audit: slog.New(slog.NewJSONHandler(&audit, nil))})
		require.NoError(t, err)
		member := &pb.GroupMember{Address: strings.Repeat("x", 10_000)}
		ask := func(times int) {
			for range times {
				_, err := n.guardUnary(as(access.Stranger, ""), &pb.ReconfigureRequest{Members: []*pb.GroupMember{member, member}},
					&grpc.UnaryServerInfo{FullMethod: pb.AdminService_Reconfigure_FullMethodName}, nil)
				require.Error(t, err)
			}
		}
		ask(1000)
		require.Equal(t, denialsPerMinute, strings.Count(audit.String(), "\n"))
		require.Less(t, audit.Len(), 20_000)
		time.Sleep(time.Minute)
		ask(1)
		require.Contains(t, audit.String(), `"left_out":980`)
		require.NoError(t, n.Close())
	})
}
