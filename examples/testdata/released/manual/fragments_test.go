// Package manual has the Go snippets of the manual that are not part of an example.
package manual

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/tree"
)

func TestFragments(t *testing.T) {
	t.Chdir(t.TempDir())
	ctx := t.Context()
	store, err := cluster.Open(ctx, "data", cluster.OpenOptions{Memory: 32 << 20, History: time.Hour})
	require.NoError(t, err)
	defer store.Close()
	require.NoError(t, useTree(ctx, store.Clerk()))

	isDeferred := false
	tryLater := func(error) error {
		isDeferred = true
		return nil
	}
	overloaded := func(*clerk.Txn) error { return clerk.ErrOverloaded }
	require.NoError(t, shedLoad(ctx, store.Clerk(), overloaded, tryLater))
	require.True(t, isDeferred)
}

func useTree(ctx context.Context, c *clerk.Clerk) error {
	t, err := tree.New(c, "config")
	if err != nil {
		return err
	}
	node, err := t.Create(ctx, "/db", []byte("10.0.0.1"))
	if err != nil {
		return err
	}
	if _, err = t.Set(ctx, "/db", []byte("10.0.0.2"), node.Version); err != nil {
		return err
	}
	return t.Rename(ctx, "/db", "/old-db")
}

func shedLoad(ctx context.Context, c *clerk.Clerk, buy func(*clerk.Txn) error, tryLater func(error) error) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	err := c.Update(ctx, buy)
	if errors.Is(err, clerk.ErrOverloaded) {
		return tryLater(err)
	}
	return err
}
