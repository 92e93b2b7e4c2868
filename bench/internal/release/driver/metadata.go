package main

import (
	"context"
	"math/rand/v2"
	"time"

	"github.com/viewline/viewline/bench"
	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/measure/benchload"
	"github.com/viewline/viewline/internal/measure/benchload/metadata"
)

const metadataKind = bench.Kind(benchload.Metadata)

func (w *workload) tree() metadata.Tree {
	return metadata.Tree{Prefix: w.options.Prefix, Directories: w.options.Keys}
}

func (w *workload) loadTree(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, loadTimeout)
	defer cancel()
	return w.tree().Fill(ctx, metadata.OnClerk(w.clerks[0]), loadKeysMax)
}

// runMetadata counts a refused operation as completed.
func (w *workload) runMetadata(ctx context.Context, c *clerk.Clerk, zipf *bench.Zipf, random *rand.Rand) error {
	_, err := metadata.OnClerk(c)(ctx, w.tree().Next(metadata.Mix(w.options.Mix), random, zipf.Rank, time.Now()))
	if metadata.IsRefusal(err) {
		return nil
	}
	return err
}
