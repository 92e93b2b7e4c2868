package rpc

import (
	"bytes"
	"context"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	"github.com/viewline/viewline/internal/base/logging/logqueue"
	"github.com/viewline/viewline/internal/parts/access"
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

// blockedOutput collects lines once open is closed.
type blockedOutput struct {
	open chan struct{}
	text bytes.Buffer
}

func (o *blockedOutput) Write(line []byte) (int, error) {
	<-o.open
	return o.text.Write(line)
}

// Without an audit file, the records share the queue of the log, and must survive a flood of other lines.
func TestEveryChangeIsRecordedOrRefused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		output := &blockedOutput{open: make(chan struct{})}
		logger, queue := logqueue.Wrap(slog.New(slog.NewJSONHandler(output, nil)))
		n, err := NewStreamServer(Options{Cluster: [16]byte{1}, Logger: logger, AuditQueue: queue})
		require.NoError(t, err)
		changes := 0
		call := func(request any) pb.Code {
			info := &grpc.UnaryServerInfo{}
			response, err := n.guardUnary(t.Context(), request, info, func(context.Context, any) (any, error) {
				changes++
				return &pb.ReconfigureResponse{}, nil
			})
			require.NoError(t, err)
			return response.(refusable).GetError().GetCode()
		}
		for call(&pb.ReconfigureRequest{}) == pb.Code_CODE_UNSPECIFIED {
			require.Less(t, changes, 1000)
			logger.Info(strings.Repeat("x", 10_000))
		}
		require.Equal(t, pb.Code_CODE_UNAVAILABLE, call(&pb.TransferPrimaryRequest{}))
		require.Equal(t, pb.Code_CODE_UNAVAILABLE, call(&pb.RaiseFormatRequest{}))
		recorded := changes
		require.Equal(t, pb.Code_CODE_UNSPECIFIED, call(&pb.ReconfigureRequest{DryRun: true}))
		n.AuditPrimary(1, 1, 1)

		close(output.open)
		require.True(t, queue.Wait())
		require.Positive(t, queue.Dropped())
		require.Equal(t, recorded, strings.Count(output.text.String(), `"result":"done"`))
		require.Equal(t, pb.Code_CODE_UNSPECIFIED, call(&pb.TransferPrimaryRequest{}))
		require.NoError(t, n.Close())
	})
}
