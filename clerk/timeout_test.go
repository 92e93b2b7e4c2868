package clerk

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	pb "github.com/viewline/viewline/proto/viewline/v1"
)

// TestTimeoutExcludesAnElection: a shard had no primary for a while, and responded quickly when it had one. It does not
// count as slow: if its primary hangs later, the clerk soon tries other replicas.
func TestTimeoutExcludesAnElection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		elected := time.Now().Add(300 * time.Millisecond)
		c := dialFake(t, &fake{shard: func(request *pb.Request) *pb.Response {
			if time.Now().Before(elected) {
				return refuse(pb.Code_CODE_UNAVAILABLE)(request)
			}
			return found(nil)(request)
		}})
		require.NoError(t, c.Put(t.Context(), "a", nil))
		require.Greater(t, time.Now(), elected)
		require.Equal(t, 500*time.Millisecond, c.router.Timeout(1, 0))
	})
}
