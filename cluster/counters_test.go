package cluster_test

import (
	"maps"
	"os"
	"regexp"
	"runtime"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/clustertest"
)

// A name that package counters reads but no replica reports would be zero forever.
func TestReplicasReportTheCountersThatAreRead(t *testing.T) {
	source, err := os.ReadFile("../internal/parts/health/counters/counters.go")
	require.NoError(t, err)
	names := regexp.MustCompile(`values\["([\w.]+)"\]`).FindAllSubmatch(source, -1)
	require.NotEmpty(t, names)

	// These are absent from an idle cluster. The tests of their features cover them.
	reported := map[string]uint64{"in_term": 0, "state_hash": 0, "state_hash_at": 0}
	if runtime.GOOS != "linux" {
		maps.Copy(reported, map[string]uint64{"resident_bytes": 0, "disk_free_bytes": 0, "disk_total_bytes": 0})
	}
	for _, backend := range []string{cluster.BackendVR, cluster.BackendRaft} {
		options := cluster.Options{Backend: backend, Coordinators: 1, Shards: 1}
		clustertest.Run(t, options, func(t *testing.T, c *cluster.Cluster) {
			require.NoError(t, clustertest.Clerk(t, c).Put(t.Context(), "a", nil))
			for _, replica := range c.Survey(t.Context()) {
				maps.Copy(reported, replica.Counters)
				for name, value := range replica.NodeCounters {
					reported[name] = value
					reported[strings.TrimPrefix(name, "peers_")] = value // as the transport names it
				}
			}
		})
	}
	for _, name := range names {
		_, found := reported[string(name[1])]
		assert.True(t, found, "%s", name[1])
	}
}
