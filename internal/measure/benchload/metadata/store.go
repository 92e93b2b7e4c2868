package metadata

import (
	"context"
	"fmt"
	"maps"
	"slices"
)

// Transact runs an operation as a serializable transaction of a store, retries conflicts, and returns Change.Inodes.
type Transact func(context.Context, Operation) (int64, error)

// Fill writes the initial tree in transactions of batch keys.
func (t Tree) Fill(ctx context.Context, transact Transact, batch int) error {
	var all Change
	_ = t.Load(func(key string, value []byte) error { // only this function could fail
		all.put(key, value)
		return nil
	})
	for writes := range slices.Chunk(all.Writes, batch) {
		write := func(context.Context, Reader) (Change, error) { return Change{Writes: writes}, nil }
		if _, err := transact(ctx, Operation{Run: write}); err != nil {
			return fmt.Errorf("metadata: loading the tree: %w", err)
		}
	}
	return nil
}

// Audit reads the tree, and returns an error unless it passes Check and has gained the inodes that were committed.
func (t Tree) Audit(ctx context.Context, transact Transact, committed int64) error {
	data := map[string][]byte{}
	read := func(ctx context.Context, r Reader) (Change, error) {
		clear(data)
		return Change{}, r.Scan(ctx, t.Prefix+"/", 0, func(key string, value []byte) { data[key] = value })
	}
	if _, err := transact(ctx, Operation{View: true, Run: read}); err != nil {
		return fmt.Errorf("metadata: reading the tree: %w", err)
	}
	gained, err := t.Check(maps.All(data))
	if err == nil && gained != committed {
		return fmt.Errorf("metadata: the tree has gained %d inodes, but the commits add up to %d", gained, committed)
	}
	return err
}
