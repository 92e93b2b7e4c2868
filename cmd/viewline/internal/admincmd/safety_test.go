package admincmd

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/manage"
)

// statusInZones returns a node, from db0, for each word. A minus sign marks one that is draining.
func statusInZones(replicas int, zones string, steps ...manage.Step) *manage.Status {
	s := &manage.Status{Policy: manage.Policy{Replicas: replicas}, Steps: steps}
	for i, word := range strings.Fields(zones) {
		zone, draining := strings.CutPrefix(word, "-")
		s.Nodes = append(s.Nodes, manage.Node{Address: fmt.Sprintf("db%d:7001", i), Zone: zone, Draining: draining})
	}
	return s
}

func TestZonesWarning(t *testing.T) {
	for _, zones := range []string{"a b c", "-a a b c", "a a a", "db0 db1"} {
		require.Empty(t, zonesWarning(statusInZones(3, zones)), zones)
	}
	require.Empty(t, zonesWarning(statusInZones(5, "a a b b c")))
	require.Contains(t, zonesWarning(statusInZones(3, "a a b -c")), "3 nodes, with at most 1 in each zone")
	require.Contains(t, zonesWarning(statusInZones(3, "a a a -b -c")), "3 nodes, with at most 1 in each zone")
	require.Contains(t, zonesWarning(statusInZones(3, "a b db2")), "another --zone")
	require.Contains(t, zonesWarning(statusInZones(5, "a a a b c")), "5 nodes, with at most 2 in each zone")
	require.Contains(t, zonesWarning(statusInZones(1, "a b c")), "only one replica")
	crowded := manage.Step{Goal: "zones", State: manage.Blocked}
	require.Contains(t, zonesWarning(statusInZones(3, "a a b c", crowded)), "no node in another zone")
}

func TestASettledClusterMayNotMeetItsPolicy(t *testing.T) {
	require.NoError(t, checkPolicy(statusInZones(3, "a a b")))
	require.ErrorIs(t, checkPolicy(statusInZones(3, "a b -c")), errPolicyNotMet)
	for _, goal := range []string{"grow", "zones", "shards"} {
		status := statusInZones(3, "a b c", manage.Step{Goal: goal, State: manage.Blocked})
		require.True(t, status.Settled(), goal)
		require.ErrorIs(t, checkPolicy(status), errPolicyNotMet, goal)
	}
}

func TestAWaitSaysThatThePlanIsOff(t *testing.T) {
	status := statusInZones(3, "a b c")
	status.Incomplete = []uint32{1}
	require.Empty(t, blocker(status))
	status.Policy.Mode = manage.Off
	require.Contains(t, blocker(status), "viewline plan on")
}
