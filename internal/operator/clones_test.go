package operator

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// The status reports each copied replica once, however many nodes receive its messages.
func TestClonesAreReportedOnce(t *testing.T) {
	hears := map[string]uint64{"peers_clones.1.3": 1, "peers_ways": 2}
	said := Assess([]Replica{{Group: 1, Replica: 1, NodeCounters: hears}, {Group: 1, Replica: 2, NodeCounters: hears}}).Sentence
	require.Contains(t, said, "Two processes run as replica 3 of group 1")
	require.Equal(t, describeClones([]Replica{{NodeCounters: hears}}), describeClones([]Replica{{NodeCounters: hears}, {NodeCounters: hears}}))
	require.Empty(t, describeClones([]Replica{{NodeCounters: map[string]uint64{"peers_ways": 2}}}))
}
