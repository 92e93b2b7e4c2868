package benchcmd

import (
	"context"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/viewline/viewline/bench"
	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/measure/benchload/metadata"
)

const metadataKind = bench.Kind("metadata")

// metadataWorkload adapts package metadata to bench.Workload. Its tally is the number of inodes gained.
type metadataWorkload struct {
	metadata.Tree
	mix   metadata.Mix
	theta float64
}

func newMetadataWorkload(options bench.Options) (bench.Workload, error) {
	if options.Concurrency.UsesLocks() {
		return nil, fmt.Errorf("metadata scans directories, and %s has no range locks", options.Concurrency)
	}
	tree := metadata.Tree{Prefix: options.Prefix, Directories: options.Keys}
	mix := metadata.Mix(options.Mix)
	return metadataWorkload{Tree: tree, mix: mix, theta: options.Theta}, mix.Validate()
}

// Next implements bench.Workload.
func (w metadataWorkload) Next(_ int, random *rand.Rand) bench.Operation {
	zipf, _ := bench.NewZipf(random, uint64(w.Directories), w.theta) // the options are valid
	next := w.Tree.Next(w.mix, random, zipf.Rank, time.Now())
	if next.View {
		return bench.Operation{Name: next.Name, View: func(ctx context.Context, s *clerk.Snapshot) error {
			return refusalAsRollback(next.InSnapshot(ctx, s))
		}}
	}
	return bench.Operation{Name: next.Name, Update: func(ctx context.Context, tx *clerk.Txn) (int64, error) {
		inodes, err := next.InTxn(ctx, tx)
		return inodes, refusalAsRollback(err)
	}}
}

func refusalAsRollback(err error) error {
	if metadata.IsRefusal(err) {
		return bench.ErrRollback
	}
	return err
}
