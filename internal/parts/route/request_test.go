package route

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/viewline/viewline/internal/parts/route/gate"
	pb "github.com/viewline/viewline/proto/viewline/v1"
)

// A request that is sent again is copied field by field.
func TestResentRequestKeepsItsFields(t *testing.T) {
	body := &pb.Request{}
	fields := body.ProtoReflect().Descriptor().Fields()
	values := map[protoreflect.Kind]any{
		protoreflect.BoolKind: true, protoreflect.Uint32Kind: uint32(7), protoreflect.Uint64Kind: uint64(7),
	}
	for i := range fields.Len() {
		if field := fields.Get(i); field.ContainingOneof() == nil {
			require.Contains(t, values, field.Kind())
			body.ProtoReflect().Set(field, protoreflect.ValueOf(values[field.Kind()]))
		}
	}
	q := request{body: body, id: 1, group: &group{id: 1}, deadline: 1e9, timeout: 1e9}
	q.group.gate.CountRefusal()
	resent := q.takeMessage(0).ProtoReflect()
	for field := range body.ProtoReflect().Range {
		assert.True(t, resent.Has(field), field.Name())
	}
}

func TestResponseIsDescribedForTheGate(t *testing.T) {
	failure := func(code pb.Code) *pb.Response {
		return &pb.Response{Body: &pb.Response_Error{Error: &pb.Error{Code: code}}}
	}
	for name, c := range map[string]struct {
		request  *request
		response *pb.Response
		want     gate.Response
	}{
		"commit":   {&request{load: 3, isCommit: true}, nil, gate.Response{Load: 3, IsCommit: true}},
		"retried":  {&request{last: ErrDeadline}, nil, gate.Response{Retried: true}},
		"held":     {&request{heldFor: 1}, nil, gate.Response{Held: true}},
		"large":    {&request{size: sampleBytesMax + 1}, nil, gate.Response{Large: true}},
		"awaited":  {&request{}, &pb.Response{AwaitedDecision: true}, gate.Response{AwaitedDecision: true}},
		"queued":   {&request{}, &pb.Response{QueuedMicros: 2}, gate.Response{TurnWait: 2000}},
		"rejected": {&request{}, failure(pb.Code_CODE_WRONG_SHARD), gate.Response{Failed: true}},
		"expired":  {&request{}, failure(pb.Code_CODE_DEADLINE), gate.Response{Failed: true, Expired: true}},
	} {
		c.request.enqueued = 1000
		c.want.Latency = 4000
		assert.Equal(t, c.want, c.request.describeForGate(c.response, 5000), name)
	}
}
