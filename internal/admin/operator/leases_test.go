package operator

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/testing/testutil"
	pb "github.com/viewline/viewline/proto/viewline/v1"
)

type fixedMembership struct {
	pb.UnimplementedAdminServiceServer
	response *pb.MembershipResponse
}

func (f *fixedMembership) Membership(context.Context, *pb.MembershipRequest) (*pb.MembershipResponse, error) {
	return f.response, nil
}

// A joining replica inherits this value, so it must not enable leases that nobody has asked for.
func TestMembershipReportsEffectiveLeases(t *testing.T) {
	for _, c := range []struct {
		name     string
		response *pb.MembershipResponse
		want     bool
	}{
		{"vr", &pb.MembershipResponse{Backend: "vr", Leases: true}, true},
		{"raft", &pb.MembershipResponse{Backend: "raft", Leases: true, RaftLeases: true}, true},
		{"raft of an older release", &pb.MembershipResponse{Backend: "raft", Leases: true}, false},
	} {
		testutil.RunVirtual(t, c.name, func(t *testing.T) {
			address := serveAdmin(t, &fixedMembership{response: c.response})
			members, err := FetchMembership(t.Context(), 1, address, onNetwork...)
			require.NoError(t, err)
			require.Equal(t, c.want, members.Leases)
		})
	}
}
