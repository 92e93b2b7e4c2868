package transport

import (
	"math"
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/encoding"
	grpcproto "google.golang.org/grpc/encoding/proto"
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/proto"

	pb "github.com/viewline/viewline/proto/viewline/v1"
)

// randomRequest returns a message with numbers and payloads of all sizes, now and then with a handshake.
func randomRequest(random *rand.Rand) *pb.ExchangeRequest {
	number := func() uint64 {
		return []uint64{0, 1, 127, 128, math.MaxUint32, random.Uint64()}[random.IntN(6)]
	}
	request := &pb.ExchangeRequest{}
	if random.IntN(10) == 0 {
		request.Hello = &pb.PeerHello{Version: Version, Cluster: make([]byte, 16)}
	}
	for range random.IntN(5) {
		f := &pb.PeerFrame{
			Group: uint32(number()), From: uint32(number()), To: uint32(number()), Incarnation: number(), Checksum: uint32(number()),
			Payload: make([]byte, []int{0, 1, 100, copiedBytesMax, copiedBytesMax + 1, 70_000}[random.IntN(6)]),
		}
		for i := range f.GetPayload() {
			f.Payload[i] = byte(random.Uint32())
		}
		request.Frames = append(request.Frames, f)
	}
	return request
}

// receiveInto reads a message as a stream of a server does, from memory that is used again.
func receiveInto(m *incoming, data []byte) error {
	data = append([]byte{}, data...)
	defer clear(data)
	return encoding.GetCodecV2(grpcproto.Name).Unmarshal(mem.BufferSlice{mem.SliceBuffer(data)}, m)
}

// TestDecodingMatchesGeneratedCode checks that one incoming decodes many messages correctly, and that a receiver may
// keep each payload.
func TestDecodingMatchesGeneratedCode(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 3))
	m := newIncoming()
	var kept, want [][]byte
	for range 500 {
		request := randomRequest(random)
		data, err := proto.Marshal(request)
		require.NoError(t, err)
		require.NoError(t, receiveInto(m, data))
		require.True(t, proto.Equal(request, &m.ExchangeRequest))
		for i, f := range m.GetFrames() {
			kept, want = append(kept, f.GetPayload()), append(want, request.GetFrames()[i].GetPayload())
		}
		m.release()
		require.Zero(t, proto.Size(&m.ExchangeRequest))
	}
	for i := range kept {
		require.True(t, string(want[i]) == string(kept[i]), i)
	}
}

// TestDecodingAllocatesOnlyPayloads checks that decoding avoids the generated code's allocations per message and per
// frame.
func TestDecodingAllocatesOnlyPayloads(t *testing.T) {
	frame := &pb.PeerFrame{Group: 1, From: 2, To: 3, Incarnation: 4, Checksum: 5, Payload: []byte("payload")}
	data, err := proto.Marshal(&pb.ExchangeRequest{Frames: []*pb.PeerFrame{frame, frame, frame}})
	require.NoError(t, err)
	m := newIncoming()
	require.LessOrEqual(t, testing.AllocsPerRun(100, func() {
		require.NoError(t, proto.Unmarshal(data, m))
		m.release()
	}), 3.0)
}

func TestFramePoolIsBounded(t *testing.T) {
	data, err := proto.Marshal(&pb.ExchangeRequest{Frames: make([]*pb.PeerFrame, framePoolMax+1)})
	require.NoError(t, err)
	m := newIncoming()
	require.NoError(t, receiveInto(m, data))
	require.Len(t, m.GetFrames(), framePoolMax+1)
	m.release()
	require.Empty(t, m.framePool)
}

// FuzzIncoming checks that any bytes are decoded as by the generated code, also after another message.
func FuzzIncoming(f *testing.F) {
	random := rand.New(rand.NewPCG(1, 4))
	for range 10 {
		data, err := proto.Marshal(randomRequest(random))
		require.NoError(f, err)
		f.Add(data[:min(len(data), 1000)])
	}
	frame := func(fields ...byte) []byte { return append([]byte{0x12, byte(len(fields))}, fields...) }
	for _, unusual := range [][]byte{
		frame(0x10, 7, 0x08, 5, 0x08, 6),                // not in order, and one field twice
		frame(0x08, 0xff, 0xff, 0xff, 0xff, 0xff, 0x01), // a number that is too large for its field
		frame(0x08, 0x80, 0x00),                         // a long zero
		frame(0x88, 0x00, 5),                            // a long tag
		frame(0x38, 5),                                  // an unknown field
		frame(0x0d, 1, 2, 3, 4),                         // another type
		frame(0x32, 0),                                  // an empty payload
		frame(0x32, 5, 1),                               // a payload that is cut off
		append(frame(0x08, 5), 0x18, 1),                 // an unknown field of the message
		append(frame(0x08, 5), 0x12),                    // no length
		append(frame(0x08, 5), 0x0a, 2, 0x08, 2),        // the handshake last
		{0x12, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 1, 0x0}, // a length of 64 bits
	} {
		f.Add(unusual)
	}
	before, err := proto.Marshal(randomRequest(rand.New(rand.NewPCG(3, 3))))
	require.NoError(f, err)
	f.Fuzz(func(t *testing.T, data []byte) {
		want, m := &pb.ExchangeRequest{}, newIncoming()
		require.NoError(t, receiveInto(m, before))
		m.release()
		wrong, err := proto.Unmarshal(data, want), receiveInto(m, data)
		require.Equal(t, wrong, err)
		if err == nil {
			require.True(t, proto.Equal(want, &m.ExchangeRequest))
		}
	})
}

// BenchmarkReceive measures how a message with four frames is read.
func BenchmarkReceive(b *testing.B) {
	frame := &pb.PeerFrame{Group: 1, From: 2, To: 3, Incarnation: 1 << 40, Checksum: 1 << 31, Payload: make([]byte, 200)}
	data, err := proto.Marshal(&pb.ExchangeRequest{Frames: []*pb.PeerFrame{frame, frame, frame, frame}})
	require.NoError(b, err)
	b.Run("generated", func(b *testing.B) {
		b.ReportAllocs()
		for b.Loop() {
			if err := proto.Unmarshal(data, &pb.ExchangeRequest{}); err != nil {
				b.Fatal(err)
			}
		}
	})
	b.Run("by hand", func(b *testing.B) {
		b.ReportAllocs()
		m := newIncoming()
		for b.Loop() {
			if err := proto.Unmarshal(data, m); err != nil {
				b.Fatal(err)
			}
			m.release()
		}
	})
}
