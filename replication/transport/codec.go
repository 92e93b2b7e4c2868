package transport

import (
	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/encoding/proto"
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/viewline/viewline/internal/parts/wire/protofield"
	pb "github.com/viewline/viewline/proto/viewline/v1"
)

// The numbers of the fields of ExchangeRequest and PeerFrame.
const (
	fieldFrames protowire.Number = 2

	frameFieldGroup       protowire.Number = 1
	frameFieldFrom        protowire.Number = 2
	frameFieldTo          protowire.Number = 3
	frameFieldIncarnation protowire.Number = 4
	frameFieldChecksum    protowire.Number = 5
	frameFieldPayload     protowire.Number = 6
)

const (
	// frameHeadBytesMax bounds the encoded size of a frame without its payload.
	frameHeadBytesMax = 64
	// copiedBytesMax is the largest payload that is copied into the shared buffer. Up to this size, a separate buffer
	// costs gRPC more than the copy.
	copiedBytesMax = 1 << 10
)

// codec encodes frames exactly like the generated code, but without reflection, and without copying large payloads,
// which are immutable once sent. It uses gRPC's own codec for all other messages.
type codec struct{ encoding.CodecV2 }

func newCodec() codec { return codec{encoding.GetCodecV2(proto.Name)} }

// Marshal encodes a message.
func (c codec) Marshal(message any) (mem.BufferSlice, error) {
	request, is := message.(*pb.ExchangeRequest)
	if !is || request.GetHello() != nil {
		return c.CodecV2.Marshal(message)
	}
	return appendFrames(nil, request.GetFrames()), nil
}

// appendFrames appends the encoding of frames as a list of buffers. Large payloads are referenced; everything else is
// copied.
func appendFrames(pieces mem.BufferSlice, frames []*pb.PeerFrame) mem.BufferSlice {
	size := 0
	for _, f := range frames {
		size += frameHeadBytesMax
		if n := len(f.GetPayload()); n <= copiedBytesMax {
			size += n
		}
	}
	piece := make([]byte, 0, size)
	for _, f := range frames {
		piece = appendFrameHead(piece, f)
		if payload := f.GetPayload(); len(payload) <= copiedBytesMax {
			piece = append(piece, payload...)
		} else {
			pieces = append(pieces, mem.SliceBuffer(piece), mem.SliceBuffer(payload))
			piece = piece[len(piece):]
		}
	}
	if len(piece) > 0 {
		pieces = append(pieces, mem.SliceBuffer(piece))
	}
	return pieces
}

// appendFrameHead appends the encoding of a frame up to the first byte of its payload.
func appendFrameHead(data []byte, f *pb.PeerFrame) []byte {
	payload := len(f.GetPayload())
	size := protofield.SizeVarint(frameFieldGroup, uint64(f.GetGroup())) + protofield.SizeVarint(frameFieldFrom, uint64(f.GetFrom())) +
		protofield.SizeVarint(frameFieldTo, uint64(f.GetTo())) + protofield.SizeVarint(frameFieldIncarnation, f.GetIncarnation()) +
		protofield.SizeVarint(frameFieldChecksum, uint64(f.GetChecksum())) + protofield.SizeBytes(frameFieldPayload, payload)
	data = protofield.AppendHeader(data, fieldFrames, size)
	data = protofield.AppendVarint(data, frameFieldGroup, uint64(f.GetGroup()))
	data = protofield.AppendVarint(data, frameFieldFrom, uint64(f.GetFrom()))
	data = protofield.AppendVarint(data, frameFieldTo, uint64(f.GetTo()))
	data = protofield.AppendVarint(data, frameFieldIncarnation, f.GetIncarnation())
	data = protofield.AppendVarint(data, frameFieldChecksum, uint64(f.GetChecksum()))
	if payload > 0 {
		data = protofield.AppendHeader(data, frameFieldPayload, payload)
	}
	return data
}
