//go:build e2e && unix

package main

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/testing/sequential"
	"github.com/viewline/viewline/internal/testing/testutil"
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
					flags = append(flags, "--split", sequential.Splits()[0], "--split", sequential.Splits()[1])
				}
				store := startStore(t, "127.0.0.1:0", flags...)
				c, err := clerk.Dial(ctx, clerk.Options{Coordinators: []string{store.Address}})
				require.NoError(t, err)
				defer c.Close()
				counts, err := sequential.Check(ctx, c, uint64(seed), 500)
				require.NoError(t, err)
				for _, outcome := range []string{"ok", "condition", "bounds", "unfit", "refused", "declined"} {
					require.Positive(t, counts[outcome], outcome)
				}
			})
		}
	}
}
