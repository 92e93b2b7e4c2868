package loads

import (
	"context"
	"math/rand/v2"
	"time"

	"github.com/viewline/viewline/bench"
	"github.com/viewline/viewline/internal/measure/benchload"
	"github.com/viewline/viewline/internal/measure/benchload/metadata"
)

func treeOf(r benchload.Row) metadata.Tree {
	return metadata.Tree{Prefix: bench.RangedPrefix, Directories: r.Keys}
}

// drawMetadata is draw for benchload.Metadata. A refused operation counts as completed.
func (l *load) drawMetadata(client store, random *rand.Rand, zipf *bench.Zipf) func(context.Context) error {
	operation := treeOf(l.row).Next(l.row.Mix, random, zipf.Rank, time.Now())
	return func(ctx context.Context) error {
		inodes, err := client.runMetadata(ctx, operation)
		if err == nil {
			l.inodes.Add(inodes)
		} else if !metadata.IsRefusal(err) {
			return err
		}
		return nil
	}
}

// auditTree checks the tree after a run. Any failed operation fails it too, because it may have read a damaged tree.
func (l *load) auditTree(ctx context.Context) error {
	if l.failure != nil {
		return l.failure
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	return treeOf(l.row).Audit(ctx, l.clients[0].runMetadata, l.inodes.Load())
}

func (v *viewline) runMetadata(ctx context.Context, o metadata.Operation) (int64, error) {
	return metadata.OnClerk(v.clerk)(ctx, o)
}
