package route

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/reflect/protoreflect"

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
	q := request{body: body, id: 1, group: &group{id: 1, gate: gate{unreported: 1}}, deadline: 1e9, timeout: 1e9}
	resent := q.takeMessage(0).ProtoReflect()
	for field := range body.ProtoReflect().Range {
		assert.True(t, resent.Has(field), field.Name())
	}
}
