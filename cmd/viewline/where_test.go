package main

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
)

func testWhere(t *testing.T, c *cluster.Cluster) {
	members := c.Groups()[1].Members
	var place struct {
		OID        string
		Slot       int
		Shard      int
		MapVersion int `json:"map_version"`
		Replicas   []replicaRow
	}
	var got result
	require.Eventually(t, func() bool { // until the coordinator has heard from the shard's primary
		got = execute(t, "", "where", "alice", "-o", "json")
		return got.code != ExitOK || strings.Contains(got.out, `"primary"`)
	}, 20*time.Second, 10*time.Millisecond)
	require.Equal(t, ExitOK, got.code, got.err)
	require.NoError(t, json.Unmarshal([]byte(got.out), &place))
	require.Equal(t, []any{"alice", 175, 1}, []any{place.OID, place.Slot, place.Shard})
	require.Positive(t, place.MapVersion)
	require.Len(t, place.Replicas, len(members))
	text := "GROUP REPLICA ADDRESS ROLE "
	for i, replica := range place.Replicas {
		require.Equal(t, members[i].Address, replica.Address)
		text += fmt.Sprintf("shard 1 %d %s %s ", replica.Replica, replica.Address, replica.Role)
	}
	text += fmt.Sprintf("alice is in slot 175, which shard 1 serves by version %d of the map.", place.MapVersion)
	got = execute(t, "", "where", "alice")
	require.Equal(t, ExitOK, got.code, got.err)
	require.Equal(t, text, strings.Join(strings.Fields(got.out), " "))

	for _, oid := range []string{"", strings.Repeat("x", 5000)} {
		got = execute(t, "", "where", oid)
		require.Equal(t, ExitRefused, got.code)
		require.Contains(t, got.err, "oid in bytes is")
		require.Empty(t, got.out)
	}
}

func TestRolesOfReplicas(t *testing.T) {
	place := clerk.Place{Members: []clerk.Member{{Replica: 1}, {Replica: 2}, {Replica: 3, Witness: true}}}
	require.Equal(t, []replicaRow{{Replica: 1}, {Replica: 2}, {Replica: 3, Role: "witness"}}, replicaRows(place), "nobody knows the primary")
	place.Primary.Replica = 2
	require.Equal(t, []replicaRow{{Replica: 1, Role: "backup"}, {Replica: 2, Role: "primary"}, {Replica: 3, Role: "witness"}}, replicaRows(place))
}
