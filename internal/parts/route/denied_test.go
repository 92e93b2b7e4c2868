package route_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/viewline/viewline/internal/parts/route"
	pb "github.com/viewline/viewline/proto/viewline/v1"
)

// TestNodesThatDenyTheCaller: if the nodes deny a caller because its certificate has expired, a request fails promptly
// even without a deadline. A transient denial, such as during certificate rotation, does not fail it.
func TestNodesThatDenyTheCaller(t *testing.T) {
	for name, passes := range map[string]bool{"permanent": false, "transient": true} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w, _, r := start(t, "a", nil)
				for _, address := range []string{"a", "b", "c"} {
					n := w.node(address, after(time.Millisecond))
					n.denies = status.Error(codes.Unauthenticated, "the certificate has expired")
					if passes {
						time.AfterFunc(20*time.Millisecond, func() {
							n.mu.Lock()
							defer n.mu.Unlock()
							n.denies = nil
						})
					}
				}
				began := time.Now()
				_, err := r.Do(t.Context(), route.Call{Group: 1, Resend: true, Request: &pb.Request{Body: &pb.Request_Read{Read: &pb.ReadRequest{}}}})
				require.Less(t, time.Since(began), 5*time.Second)
				if passes {
					require.NoError(t, err)
					return
				}
				require.ErrorIs(t, err, route.ErrDenied)
				require.ErrorContains(t, err, "the certificate has expired")
				require.True(t, route.Certain(err))
			})
		})
	}
}
