package protofield

import (
	"bytes"
	"math"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/wrapperspb"
)

func marshal(t *testing.T, message proto.Message) string {
	t.Helper()
	encoded, err := proto.Marshal(message)
	require.NoError(t, err)
	return string(encoded)
}

func TestNumbersMatchGeneratedCode(t *testing.T) {
	for _, value := range []uint64{0, 1, 127, 128, 1 << 62, math.MaxUint64} {
		want := marshal(t, wrapperspb.UInt64(value))
		require.Equal(t, want, string(AppendVarint(nil, 1, value)))
		require.Len(t, want, SizeVarint(1, value))

		want = marshal(t, wrapperspb.Double(math.Float64frombits(value))) // a double has the wire type fixed64
		require.Equal(t, want, string(AppendFixed64(nil, 1, value)))
		require.Len(t, want, SizeFixed64(1, value))
	}
}

func TestBytesMatchGeneratedCode(t *testing.T) {
	for _, length := range []int{0, 1, 127, 128, 16_383, 16_384} {
		value := bytes.Repeat([]byte("xyz"), length)[:length]
		want := marshal(t, wrapperspb.Bytes(value))
		require.Equal(t, want, string(AppendBytes(nil, 1, value)))
		require.Len(t, want, SizeBytes(1, length))

		data, start := BeginMessage([]byte("before"), 1)
		data = EndLength(append(data, value...), start)
		require.Equal(t, append(AppendHeader([]byte("before"), 1, length), value...), data)
		require.Len(t, data, len("before")+SizeMessage(1, length))
	}
}
