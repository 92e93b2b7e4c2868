package kvcmd

import (
	"errors"
	"io"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/cluster/clustertest"
	"github.com/viewline/viewline/cmd/viewline/internal/linked"
	"github.com/viewline/viewline/internal/base/omit"
	"github.com/viewline/viewline/tree"
	"github.com/viewline/viewline/txn"
)

func TestKeysOfATreeAreGuarded(t *testing.T) {
	clustertest.Run(t, cluster.Options{Coordinators: 1, Replicas: 1}, func(t *testing.T, c *cluster.Cluster) {
		k := clustertest.Clerk(t, c)
		nodes, err := tree.New(k, "t")
		require.NoError(t, err)
		_, err = nodes.Create(t.Context(), "/a", nil)
		require.NoError(t, err)
		job := lockJob{app: quietApp(io.Discard)}
		job.Key = "tree/t/e/root/b"
		_, err = job.acquire(t.Context(), k)
		require.ErrorIs(t, err, linked.ErrPlainWrite)

		defer omit.Of().Apply(linked.Structure{})
		omit.Of("linked.RuleNoPlainWrite").Apply(linked.Structure{})
		err = linked.CheckWrites(t.Context(), k, []string{job.Key})
		require.Equal(t, !omit.Enabled, errors.Is(err, linked.ErrPlainWrite), err)
		omit.Of("linked.RuleNoPartialDeletion").Apply(linked.Structure{})
		err = linked.CheckWrites(t.Context(), k, nil, txn.Prefix("tree/t/e/"))
		require.Equal(t, !omit.Enabled, errors.Is(err, linked.ErrPlainWrite), err)
	})
}
