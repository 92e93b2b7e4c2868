package kvcmd

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
)

func TestRolesOfReplicas(t *testing.T) {
	place := clerk.Place{Members: []clerk.Member{{Replica: 1}, {Replica: 2}, {Replica: 3, Witness: true}}}
	require.Equal(t, []replicaRow{{Replica: 1}, {Replica: 2}, {Replica: 3, Role: "witness"}}, replicaRows(place), "the primary is unknown")
	place.Primary.Replica = 2
	require.Equal(t, []replicaRow{{Replica: 1, Role: "backup"}, {Replica: 2, Role: "primary"}, {Replica: 3, Role: "witness"}}, replicaRows(place))
}
