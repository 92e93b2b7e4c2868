package rpc_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/node/rpc"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/replication"
)

// fakeFormats is a replica's Formats whose results are set by a test.
type fakeFormats struct {
	format uint32
	err    error
}

func (f *fakeFormats) Directory() uint32 { return f.format }

func (*fakeFormats) MovesEnabled() bool { return false }

func (f *fakeFormats) Confirm(format uint32) error {
	if f.err == nil {
		f.format = format
	}
	return f.err
}

func (f *fakeFormats) Raise(_ context.Context, format uint32) error { return f.Confirm(format) }

func (f *fakeFormats) Reconfigure(context.Context, replication.Change) (replication.Report, error) {
	return replication.Report{Epoch: 77}, f.err
}

func TestFormatResponses(t *testing.T) { synctest.Test(t, testFormatResponses) }

func testFormatResponses(t *testing.T) {
	h := start(t, nil)
	formats, replica := &fakeFormats{format: 1}, &fakeReconfigurer{}
	replica.set(replication.Status{View: 7, Primary: 2})
	require.NoError(t, h.AddReplica(rpc.Replica{
		Group: 6, Replica: 1, Incarnation: 3, Handler: h.handler, Replicator: replica, Formats: formats,
		AddressOf: known(map[replication.ReplicaID]string{2: "two:1"}),
	}))
	admin := pb.NewAdminServiceClient(connect(t, h.Addr()))
	confirm := func(change func(*pb.ConfirmFormatRequest)) pb.Code {
		request := &pb.ConfirmFormatRequest{Cluster: clusterOne[:], Group: 6, Replica: 1, Incarnation: 3, Format: 2}
		change(request)
		response, err := admin.ConfirmFormat(t.Context(), request)
		require.NoError(t, err)
		return response.GetError().GetCode()
	}
	for name, change := range map[string]func(*pb.ConfirmFormatRequest){
		"another cluster": func(r *pb.ConfirmFormatRequest) { r.Cluster = []byte{9} },
		"another replica": func(r *pb.ConfirmFormatRequest) { r.Replica = 2 },
		"another life":    func(r *pb.ConfirmFormatRequest) { r.Incarnation = 4 },
		"one format only": func(r *pb.ConfirmFormatRequest) { r.Group, r.Incarnation = 5, 0 },
	} {
		require.Equal(t, pb.Code_CODE_INVALID_ARGUMENT, confirm(change), name)
	}
	require.Equal(t, pb.Code_CODE_UNKNOWN_GROUP, confirm(func(r *pb.ConfirmFormatRequest) { r.Group = 9 }))
	require.EqualValues(t, 1, formats.format)
	require.Zero(t, confirm(func(*pb.ConfirmFormatRequest) {}))
	require.EqualValues(t, 2, formats.format)

	for _, test := range []struct {
		err  error
		code pb.Code
	}{
		{nil, pb.Code_CODE_UNSPECIFIED},
		{fmt.Errorf("%w: it moved", replication.ErrNotPrimary), pb.Code_CODE_NOT_PRIMARY},
		{errors.Join(fmt.Errorf("%w: replica 3", rpc.ErrUnconfirmed)), pb.Code_CODE_UNAVAILABLE},
		{rpc.ErrFormat, pb.Code_CODE_INVALID_ARGUMENT},
		{replication.ErrReconfiguring, pb.Code_CODE_OVERLOADED},
	} {
		formats.err = test.err
		response, err := admin.RaiseFormat(t.Context(), &pb.RaiseFormatRequest{Group: 6, Format: 2})
		require.NoError(t, err)
		require.Equal(t, test.code, response.GetError().GetCode(), "%v", test.err)
		if test.code == pb.Code_CODE_NOT_PRIMARY {
			require.Equal(t, "two:1", response.GetError().GetPrimaryAddress())
		}
	}
	for group, code := range map[uint32]pb.Code{5: pb.Code_CODE_INVALID_ARGUMENT, 9: pb.Code_CODE_UNKNOWN_GROUP} {
		response, err := admin.RaiseFormat(t.Context(), &pb.RaiseFormatRequest{Group: group, Format: 2})
		require.NoError(t, err)
		require.Equal(t, code, response.GetError().GetCode())
	}
	formats.err = nil
	changed, err := admin.Reconfigure(t.Context(), &pb.ReconfigureRequest{Group: 6, Members: []*pb.GroupMember{{Replica: 1, Incarnation: 1}}})
	require.NoError(t, err)
	require.EqualValues(t, 77, changed.GetEpoch(), "a change of members goes through Formats")
}
