package cluster_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/clustertest"
	"github.com/viewline/viewline/internal/admin/operator"
)

// Only one of three replicas is left, so there is no primary. Reads and scans with a staleness bound still work.
func TestReadsByAgeWithoutAPrimary(t *testing.T) { onBackends(t, testReadsByAgeWithoutAPrimary) }

func testReadsByAgeWithoutAPrimary(t *testing.T, backend string) {
	c := startCluster(t, cluster.Options{Coordinators: 1, Shards: 1, Backend: backend})
	connected := clustertest.Clerk(t, c)
	require.NoError(t, connected.Put(within(t), "x", []byte("old")))
	time.Sleep(50 * time.Millisecond)
	moment := time.Now()
	time.Sleep(50 * time.Millisecond)
	primary, err := c.Transfer(within(t), 1, 0) // everything before this is resolved
	require.NoError(t, err)
	require.NoError(t, connected.Put(within(t), "x", []byte("new")))
	require.NoError(t, operator.Poll(within(t), func() error { // the last replica has to know of the new primary
		replicas := c.Survey(within(t))[1:]
		if replicas[0].Applied == 0 || replicas[1].Applied != replicas[0].Applied || replicas[2].Applied != replicas[0].Applied {
			return fmt.Errorf("the replicas have applied different parts of the log: %+v", replicas)
		}
		return nil
	}))
	require.NoError(t, c.Kill(1, primary))
	require.NoError(t, c.Kill(1, primary%3+1))
	for _, reader := range []*clerk.Clerk{connected, clustertest.Clerk(t, c)} {
		for range 100 {
			require.NoError(t, reader.ViewAgo(within(t), time.Since(moment), func(s *clerk.Snapshot) error {
				value, err := s.Get(within(t), "x")
				require.NoError(t, err)
				require.Equal(t, "old", string(value))
				for object, err := range s.Scan(within(t), clerk.Range{}, clerk.ScanOptions{}) {
					require.NoError(t, err)
					require.Equal(t, "x old", object.OID+" "+string(object.Value))
				}
				return nil
			}))
		}
	}
}
