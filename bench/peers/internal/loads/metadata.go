package loads

import (
	"context"
	"math/rand/v2"
	"time"

	"github.com/viewline/viewline/bench"
	"github.com/viewline/viewline/internal/measure/benchload/metadata"
)

func (l *load) tree() metadata.Tree {
	return metadata.Tree{Prefix: l.row.prefix(l.spec), Directories: l.row.Keys}
}

// runMetadata runs an operation of Metadata. A refused one counts as completed.
func (l *load) runMetadata(ctx context.Context, client store, random *rand.Rand, zipf *bench.Zipf) error {
	inodes, err := client.runMetadata(ctx, l.tree().Next(l.row.Mix, random, zipf.Rank, time.Now()))
	if err == nil {
		l.inodes.Add(inodes)
	} else if !metadata.IsRefusal(err) {
		return err
	}
	return nil
}

// auditTree checks the tree after a run. Any failed operation fails it too, because it may have read a damaged tree.
func (l *load) auditTree(ctx context.Context) error {
	if l.failure != nil {
		return l.failure
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	return l.tree().Audit(ctx, l.cluster.runMetadata, l.inodes.Load())
}

func (v *viewline) runMetadata(ctx context.Context, o metadata.Operation) (int64, error) {
	return metadata.OnClerk(v.clerk)(ctx, o)
}
