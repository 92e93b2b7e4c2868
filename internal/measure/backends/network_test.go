//go:build e2e

package backends

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/bench"
)

func twoRegions(primaries string, roundTrip time.Duration) *bench.Regions {
	return &bench.Regions{
		Replicas: map[uint32]string{1: "eu", 2: "eu", 3: "us"}, Clients: "eu", Primaries: primaries,
		RoundTrips: map[string]time.Duration{"eu us": roundTrip},
	}
}

func TestTopology(t *testing.T) {
	for primaries, want := range map[string]int{"": 1, "eu": 1, "us": 3} {
		got := topologyOf(twoRegions(primaries, time.Second))
		require.EqualValues(t, want, got.primary)
		require.Equal(t, time.Second, got.roundTrip(3, 1))
		require.Zero(t, got.roundTrip(1, 2))
	}
}

func TestRegionsMustFitTheGroup(t *testing.T) {
	for says, o := range map[string]Options{
		"the group has 5":       {Replicas: []int{3, 5}},
		"its load at replica 1": {Backends: []string{"vr", "register"}},
	} {
		o.Command, o.Regions = []string{"replica"}, twoRegions("us", time.Second)
		require.ErrorIs(t, o.Validate(), ErrOptions)
		require.ErrorContains(t, o.Validate(), says)
	}
}
