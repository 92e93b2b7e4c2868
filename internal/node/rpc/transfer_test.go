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

// fakeTransferer is a replica whose transfers are completed by a test.
type fakeTransferer struct {
	replicator
	asked chan replication.ReplicaID
	ends  chan error
}

func newFakeTransferer() *fakeTransferer {
	return &fakeTransferer{asked: make(chan replication.ReplicaID, 10), ends: make(chan error, 10)}
}

func (f *fakeTransferer) TransferPrimary(ctx context.Context, to replication.ReplicaID) error {
	f.asked <- to
	select {
	case err := <-f.ends:
		return err
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// startTransferable starts a node with such a replica as group 6, in addition to group 5, which does not support
// transfers.
func startTransferable(t *testing.T) (*host, *fakeTransferer) {
	t.Helper()
	h, r := start(t, nil), newFakeTransferer()
	require.NoError(t, h.AddReplica(rpc.Replica{
		Group: 6, Replica: 1, Handler: h.handler, Replicator: r, AddressOf: known(map[replication.ReplicaID]string{1: h.Addr(), 2: "two:1"}),
	}))
	return h, r
}

func TestTransferPrimaryResponses(t *testing.T) { synctest.Test(t, testTransferPrimaryResponses) }

func testTransferPrimaryResponses(t *testing.T) {
	h, r := startTransferable(t)
	admin := pb.NewAdminServiceClient(connect(t, h.Addr()))
	for _, test := range []struct {
		err  error
		code pb.Code
	}{
		{nil, pb.Code_CODE_UNSPECIFIED},
		{&replication.NotPrimaryError{View: 7, Primary: 2}, pb.Code_CODE_NOT_PRIMARY},
		{fmt.Errorf("x: %w", replication.ErrNoMember), pb.Code_CODE_INVALID_ARGUMENT},
		{fmt.Errorf("x: %w", replication.ErrBehind), pb.Code_CODE_UNAVAILABLE},
		{replication.ErrTransferUnderWay, pb.Code_CODE_OVERLOADED},
		{replication.ErrClosed, pb.Code_CODE_UNAVAILABLE},
		{fmt.Errorf("%w: %w", replication.ErrOutcomeUnknown, context.Canceled), pb.Code_CODE_OUTCOME_UNKNOWN},
		{fmt.Errorf("x: %w", context.Canceled), pb.Code_CODE_DEADLINE},
		{errors.New("x"), pb.Code_CODE_INTERNAL},
	} {
		r.set(replication.Status{View: 7, Primary: 2})
		r.ends <- test.err
		response, err := admin.TransferPrimary(t.Context(), &pb.TransferPrimaryRequest{Group: 6, To: 3})
		require.NoError(t, err)
		require.Equal(t, replication.ReplicaID(3), <-r.asked)
		require.Equal(t, test.code, response.GetError().GetCode(), "%v", test.err)
		require.Equal(t, []uint64{2, 7}, []uint64{uint64(response.GetPrimary()), response.GetView()})
		if test.code == pb.Code_CODE_NOT_PRIMARY {
			require.Equal(t, "two:1", response.GetError().GetPrimaryAddress())
		}
	}
	for group, code := range map[uint32]pb.Code{9: pb.Code_CODE_UNKNOWN_GROUP, 5: pb.Code_CODE_INVALID_ARGUMENT} {
		response, err := admin.TransferPrimary(t.Context(), &pb.TransferPrimaryRequest{Group: group})
		require.NoError(t, err)
		require.Equal(t, code, response.GetError().GetCode())
	}
}

// TestDrainHandsOverFirst: during the handover, requests are still accepted, because clients are then redirected to
// the new primary.
func TestDrainHandsOverFirst(t *testing.T) { synctest.Test(t, testDrainHandsOverFirst) }

func testDrainHandsOverFirst(t *testing.T) {
	h, r := startTransferable(t)
	r.set(replication.Status{View: 7, Primary: 1, Leading: true})
	c := h.clientStream(t)
	drained := make(chan error, 1)
	go func() { drained <- h.Drain(t.Context()) }()
	require.Equal(t, replication.ReplicaID(0), <-r.asked)
	c.send(bound(1))
	h.handler.take(1)[0].respond(boundResponse(1))
	require.EqualValues(t, 1, c.next().GetId())
	require.Empty(t, drained)
	r.ends <- nil
	require.NoError(t, <-drained)
}

// TestDrainContinuesIfHandoverFails: Drain continues if the handover fails or takes longer than the drain's own time.
func TestDrainContinuesIfHandoverFails(t *testing.T) {
	synctest.Test(t, testDrainContinuesIfHandoverFails)
}

func testDrainContinuesIfHandoverFails(t *testing.T) {
	h, r := startTransferable(t)
	r.set(replication.Status{Leading: true})
	r.ends <- replication.ErrBehind
	require.NoError(t, h.Drain(t.Context()))

	h, r = startTransferable(t)
	r.set(replication.Status{Leading: true})
	ctx, cancel := context.WithCancel(t.Context())
	drained := make(chan error, 1)
	go func() { drained <- h.Drain(ctx) }()
	<-r.asked
	cancel()
	require.NoError(t, <-drained, "nothing else was under way")

	h, r = startTransferable(t)
	require.NoError(t, h.Drain(t.Context()))
	require.Empty(t, r.asked, "who does not lead has nothing to hand over")
}
