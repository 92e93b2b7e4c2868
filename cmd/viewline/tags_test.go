package main

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/internal/parts/placement"
)

func TestCommandsShowHashTags(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, cluster.Options{Coordinators: 1, Shards: 2, Replicas: 1, HashTags: true})
		t.Setenv("VIEWLINE_COORDINATORS", strings.Join(c.Endpoints(), ","))
		for _, key := range []string{"{u7}/name", "orders/{u7}/1"} {
			require.Equal(t, result{}, execute(t, "", "put", key, "1"))
			require.Contains(t, execute(t, "", "where", key).out, fmt.Sprintf("%s is in slot %d (hash tag u7)", key, placement.Slot("u7")))
		}
		require.Contains(t, execute(t, "", "where", "{u7}", "-o", "json").out, `"tag": "u7"`)
		require.NotContains(t, execute(t, "", "where", "plain").out, "hash tag")
		require.Contains(t, execute(t, "", "where", `("user",7)`).err, "--key-format text")
		require.Contains(t, execute(t, "", "status").out, "Keys are placed by hash tag")
		require.Contains(t, execute(t, "", "status", "-o", "json").out, `"hash_tags": true`)
	})
}
