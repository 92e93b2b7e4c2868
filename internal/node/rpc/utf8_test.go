package rpc_test

import (
	"errors"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/replication"
)

// munich is a file name in Latin-1, from an old system. It is not valid UTF-8.
const munich = "storage: damaged: /srv/m\xfcnchen/replica.db"

// TestStatusWithInvalidUTF8: if a replica has stopped because of a file with such a name, its node still reports
// its status, including the name.
func TestStatusWithInvalidUTF8(t *testing.T) { synctest.Test(t, testStatusWithInvalidUTF8) }

func testStatusWithInvalidUTF8(t *testing.T) {
	h := start(t, nil)
	client := pb.NewAdminServiceClient(connect(t, h.Addr()))
	h.replicator.set(replication.Status{Failure: errors.New(munich), Reason: "caf\xe9"})
	response, err := client.NodeStatus(t.Context(), &pb.NodeStatusRequest{})
	require.NoError(t, err)
	require.Equal(t, `storage: damaged: /srv/m\xfcnchen/replica.db`, response.GetReplicas()[0].GetFailure())
	require.Equal(t, `caf\xe9`, response.GetReplicas()[0].GetReason())
}

// TestErrorResponseWithInvalidUTF8: if a request is refused because of such an error, the client gets the refusal and
// keeps its stream.
func TestErrorResponseWithInvalidUTF8(t *testing.T) {
	synctest.Test(t, testErrorResponseWithInvalidUTF8)
}

func testErrorResponseWithInvalidUTF8(t *testing.T) {
	h := start(t, nil)
	again := &pb.Error{Code: pb.Code_CODE_UNAVAILABLE, Message: munich}
	h.handler.answer(func(*pb.Request) *pb.Response { return &pb.Response{Body: &pb.Response_Error{Error: again}} })
	c := h.clientStream(t)
	for id := range uint64(2) {
		c.send(bound(id))
		require.Equal(t, `storage: damaged: /srv/m\xfcnchen/replica.db`, c.next().GetError().GetMessage())
	}
}
