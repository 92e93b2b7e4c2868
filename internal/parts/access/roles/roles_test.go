package roles_test

import (
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	"github.com/viewline/viewline/internal/parts/access/roles"
	pb "github.com/viewline/viewline/proto/viewline/v1"
)

// TestEveryMethodHasARole: every method must have a stated role, or it is denied to all callers.
func TestEveryMethodHasARole(t *testing.T) {
	count := 0
	protoregistry.GlobalFiles.RangeFilesByPackage("viewline.v1", func(file protoreflect.FileDescriptor) bool {
		for i := range file.Services().Len() {
			service := file.Services().Get(i)
			for j := range service.Methods().Len() {
				name := "/" + string(service.FullName()) + "/" + string(service.Methods().Get(j).Name())
				require.NotEqual(t, roles.Unstated, roles.OfMethod(name), "internal/parts/access/roles has no role for %s", name)
				if roles.OfMethod(name) == roles.Administrator {
					require.NotContains(t, roles.Deed(name), name, "a refusal says what the method does")
				}
				count++
			}
		}
		return true
	})
	require.GreaterOrEqual(t, count, 12)
	require.Equal(t, roles.Unstated, roles.OfMethod("/viewline.v1.AdminService/Other"))
}

// TestEveryRequestHasARole is the same for the requests of a stream.
func TestEveryRequestHasARole(t *testing.T) {
	bodies := (&pb.Request{}).ProtoReflect().Descriptor().Oneofs().ByName("body").Fields()
	require.GreaterOrEqual(t, bodies.Len(), 16)
	for i := range bodies.Len() {
		request := &pb.Request{}
		request.ProtoReflect().Mutable(bodies.Get(i))
		require.NotEqual(t, roles.Unstated, roles.OfRequest(request), "internal/parts/access/roles has no role for %s", bodies.Get(i).Name())
	}
	require.Equal(t, roles.Unstated, roles.OfRequest(&pb.Request{}))
}
