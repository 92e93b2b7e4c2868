package cluster

import (
	"google.golang.org/protobuf/proto"

	"github.com/viewline/viewline/internal/wire"
	pb "github.com/viewline/viewline/proto/viewline/v1"
)

// codec encodes and decodes messages as wire.Codec does.
type codec struct{}

// Marshal implements virtual.Codec.
func (codec) Marshal(message any) ([]byte, error) { return proto.Marshal(message.(proto.Message)) }

// Unmarshal implements virtual.Codec.
func (codec) Unmarshal(data []byte, message any) error {
	switch message.(type) {
	case *pb.SessionRequest, *pb.SessionResponse:
		return wire.Unmarshal(data, message)
	default:
		return proto.Unmarshal(data, message.(proto.Message))
	}
}
