package route

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/reflect/protoreflect"

	pb "github.com/viewline/viewline/proto/viewline/v1"
)

// The router copies a request field by field, so it could miss a new one.
func TestACopyOfARequestHasTheFieldsOfItsCaller(t *testing.T) {
	ofRouter := []string{"id", "group", "remaining_millis", "queue_millis", "refused_calls"}
	fields := (&pb.Request{}).ProtoReflect().Descriptor().Fields()
	for i := range fields.Len() {
		field := fields.Get(i)
		if field.ContainingOneof() != nil || slices.Contains(ofRouter, string(field.Name())) {
			continue
		}
		values := map[protoreflect.Kind]any{
			protoreflect.BoolKind: true, protoreflect.Uint32Kind: uint32(7), protoreflect.Uint64Kind: uint64(7),
		}
		body := &pb.Request{}
		body.ProtoReflect().Set(field, protoreflect.ValueOf(values[field.Kind()]))
		r := &request{body: body, group: &group{}, queueUntil: never}
		require.True(t, r.takeMessage(0).ProtoReflect().Has(field), field.Name())
	}
}
