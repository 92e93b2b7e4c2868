//go:build e2e && unix

package main

import (
	"context"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/internal/verify/model"
	"github.com/viewline/viewline/txn"
)

// In one process, all shards share the clerk's connection, and only the disk delays their decisions.
func TestOnlyCallerOfAProcessHasNoConflicts(t *testing.T) {
	for _, backend := range []string{"vr", "raft"} {
		for seed, placement := range []string{"hash", "hashtag", "range"} {
			t.Run(backend+","+placement, func(t *testing.T) {
				ctx, cancel := context.WithTimeout(t.Context(), testutil.Timeout)
				defer cancel()
				flags := []string{"--dir", t.TempDir(), "--shards", "3", "--backend", backend, "--placement", placement}
				if placement == "range" {
					flags = append(flags, "--split", "c", "--split", "i")
				}
				store := startStore(t, "127.0.0.1:0", flags...)
				dial := func(_ int, configure func(*clerk.Options)) *clerk.Clerk {
					options := clerk.Options{Coordinators: []string{store.Address}}
					configure(&options)
					c, err := clerk.Dial(ctx, options)
					require.NoError(t, err)
					t.Cleanup(func() { c.Close() })
					return c
				}
				counts, err := model.RunAlone(ctx, model.Options{Seed: uint64(seed), Dial: dial}, 500)
				require.NoError(t, err)
				for _, outcome := range []any{nil, clerk.ErrCondition, clerk.ErrBounds, clerk.ErrUnfit, txn.ErrLimit, "declined"} {
					require.Positive(t, counts[fmt.Sprint("outcome: ", outcome)], outcome)
				}
			})
		}
	}
}
