package operator

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestZonesNote(t *testing.T) {
	deposed := Replica{Counters: map[string]uint64{"zones.a": 2}}
	primary := Replica{Serving: true, Counters: map[string]uint64{"zones.a": 0, "zones.b": 0, "zones.c": 0}}
	replicas, healthy := []Replica{deposed, primary}, Assessment{Health: Healthy}
	require.Empty(t, ZonesOf(replicas[:1]).Note(healthy))
	require.Contains(t, ZonesOf(replicas).Note(healthy), "survives the loss of any one zone")
	require.Contains(t, ZonesOf(replicas).Note(Assessment{Health: Reduced}), "may not survive")
	primary.Counters["zones.b"] = 1
	require.Contains(t, ZonesOf(replicas).Note(healthy), "would not survive the loss of zone b.")
}
