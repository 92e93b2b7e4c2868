package transport

import (
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	pb "github.com/viewline/viewline/proto/viewline/v1"
)

// TestEncodingMatchesGeneratedCode checks that every message is encoded to identical bytes.
func TestEncodingMatchesGeneratedCode(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	pieces := 0
	for range 500 {
		request := randomRequest(random)
		want, err := proto.Marshal(request)
		require.NoError(t, err)
		got, err := newCodec().Marshal(request)
		require.NoError(t, err)
		require.Equal(t, len(want), got.Len())
		require.True(t, string(want) == string(got.Materialize()))
		pieces = max(pieces, len(got))
	}
	require.Greater(t, pieces, 4, "long payloads were never pieces of their own")
}

// TestOtherMessagesUseDefaultCodec checks that gRPC's own codec encodes or rejects everything that is not an
// ExchangeRequest.
func TestOtherMessagesUseDefaultCodec(t *testing.T) {
	message := &pb.ExchangeResponse{Refused: "no"}
	want, err := proto.Marshal(message)
	require.NoError(t, err)
	got, err := newCodec().Marshal(message)
	require.NoError(t, err)
	require.Equal(t, want, got.Materialize())
	_, err = newCodec().Marshal("no message")
	require.Error(t, err)
}
