package wire

import (
	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/encoding/proto"
	"google.golang.org/grpc/mem"
	protobuf "google.golang.org/protobuf/proto"

	pb "github.com/viewline/viewline/proto/viewline/v1"
)

// Codec is gRPC's protobuf codec, with this package's fast paths for the frames of streams.
type Codec struct{ encoding.CodecV2 }

// NewCodec returns a Codec.
func NewCodec() Codec { return Codec{encoding.GetCodecV2(proto.Name)} }

// Marshal encodes a message.
func (c Codec) Marshal(message any) (mem.BufferSlice, error) {
	switch message.(type) {
	case *pb.SessionRequest, *pb.SessionResponse:
		return encodeFrame(message)
	default:
		return c.CodecV2.Marshal(message)
	}
}

// Unmarshal decodes a message. It does not retain data, which gRPC reuses.
func (c Codec) Unmarshal(data mem.BufferSlice, message any) error {
	switch message.(type) {
	case *pb.SessionRequest, *pb.SessionResponse:
		buffer := data.MaterializeToBuffer(mem.DefaultBufferPool())
		defer buffer.Free()
		return Unmarshal(buffer.ReadOnlyData(), message)
	default:
		return c.CodecV2.Unmarshal(data, message)
	}
}

// BytesCodec is the codec of a simulated network, which carries byte slices. It decodes as Codec does.
type BytesCodec struct{}

// Marshal encodes a message.
func (BytesCodec) Marshal(message any) ([]byte, error) {
	return protobuf.Marshal(message.(protobuf.Message))
}

// Unmarshal decodes a message.
func (BytesCodec) Unmarshal(data []byte, message any) error {
	switch message.(type) {
	case *pb.SessionRequest, *pb.SessionResponse:
		return Unmarshal(data, message)
	default:
		return protobuf.Unmarshal(data, message.(protobuf.Message))
	}
}
