package transport

import (
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/runtime/protoiface"

	pb "github.com/viewline/viewline/proto/viewline/v1"
)

// incoming is an ExchangeRequest that decodes itself without reflection, whichever codec the server uses. One instance
// is reused for all messages of a stream. Create it with newIncoming.
type incoming struct {
	pb.ExchangeRequest
	reflection protoreflect.Message
	framePool  []*pb.PeerFrame // reused across messages
}

// reflection wraps the generated protoreflect.Message to replace its Unmarshal method.
type reflection struct {
	protoreflect.Message
	methods protoiface.Methods
}

func newIncoming() *incoming {
	m := &incoming{}
	m.reflection = &reflection{m.ExchangeRequest.ProtoReflect(), protoiface.Methods{
		Unmarshal: func(in protoiface.UnmarshalInput) (protoiface.UnmarshalOutput, error) {
			// No field of proto3 is required.
			return protoiface.UnmarshalOutput{Flags: protoiface.UnmarshalInitialized}, m.read(in.Buf)
		},
	}}
	return m
}

// ProtoReflect is called by package proto.
func (i *incoming) ProtoReflect() protoreflect.Message { return i.reflection }

// ProtoMethods returns the custom Unmarshal method.
func (r *reflection) ProtoMethods() *protoiface.Methods { return &r.methods }

// read decodes data into an empty message. Each payload is copied, because a receiver may keep it.
func (i *incoming) read(data []byte) error {
	count := 0
	for rest := data; len(rest) > 0; count++ {
		if rest[0] != byte(protowire.EncodeTag(fieldFrames, protowire.BytesType)) {
			return i.readGenerated(data)
		}
		encoded, n := protowire.ConsumeBytes(rest[1:])
		if count == len(i.framePool) {
			i.framePool = append(i.framePool, &pb.PeerFrame{})
		}
		if n < 0 || !readFrame(encoded, i.framePool[count]) {
			return i.readGenerated(data)
		}
		rest = rest[1+n:]
	}
	i.Frames = i.framePool[:count]
	return nil
}

// readGenerated is the fallback to the generated code, for a handshake or an unexpected encoding.
func (i *incoming) readGenerated(data []byte) error {
	return proto.UnmarshalOptions{Merge: true}.Unmarshal(data, &i.ExchangeRequest)
}

// framePoolMax bounds the frames that are kept for later messages.
const framePoolMax = 1024

// release drops the references to delivered payloads, which may be large.
func (i *incoming) release() {
	for _, f := range i.Frames {
		f.Payload = nil
	}
	i.Reset()
	if len(i.framePool) > framePoolMax {
		i.framePool = nil
	}
}

// readFrame reads a frame. It returns false if there are fields that it does not know.
func readFrame(data []byte, f *pb.PeerFrame) bool {
	f.Group, f.From, f.To, f.Incarnation, f.Checksum, f.Payload = 0, 0, 0, 0, 0, nil
	for len(data) > 0 {
		// The tags of all known fields have one byte.
		field, kind := protowire.DecodeTag(uint64(data[0]))
		if field == frameFieldPayload && kind == protowire.BytesType {
			payload, n := protowire.ConsumeBytes(data[1:])
			if n < 0 {
				return false
			}
			f.Payload, data = append([]byte(nil), payload...), data[1+n:]
			continue
		}
		value, n := protowire.ConsumeVarint(data[1:])
		if n < 0 || kind != protowire.VarintType {
			return false
		}
		data = data[1+n:]
		switch field {
		case frameFieldGroup:
			f.Group = uint32(value)
		case frameFieldFrom:
			f.From = uint32(value)
		case frameFieldTo:
			f.To = uint32(value)
		case frameFieldIncarnation:
			f.Incarnation = value
		case frameFieldChecksum:
			f.Checksum = uint32(value)
		default:
			return false
		}
	}
	return true
}
