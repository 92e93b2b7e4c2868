package raft

import (
	"errors"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	pb "github.com/viewline/viewline/proto/viewline/v1"
)

// TestErrorWithInvalidUTF8IsSent checks that a response can be encoded if its error contains a file name that is not
// UTF-8. Otherwise the caller would time out.
func TestErrorWithInvalidUTF8IsSent(t *testing.T) {
	_, err := proto.Marshal(encodeResponse(&pb.RaftMessage{}, nil, errors.New("open /srv/m\xfcnchen/raft.db")))
	require.NoError(t, err)
}
