package table

import (
	"cmp"
	"context"
	"sync"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/parts/callopt"
)

// aheadBatch is a transaction of a build that begins before the previous one has committed.
type aheadBatch struct {
	tx     *clerk.Txn
	cursor []byte // before the batch; nil if the build has none yet
	rows   []clerk.Object
	next   string
}

// buildAhead continues a build in a pipeline: one batch is read while the previous one is decoded, and the one before
// commits. These transactions are never retried, so they reserve no rows. It stops at the first failure, and leaves it
// to continueBuild to repeat that batch or to report the error.
func (t *rowStore) buildAhead(ctx context.Context, b build) {
	cursor, encodedSchema, isBuilding := t.readProgress(ctx, b)
	if !isBuilding {
		return
	}
	var pipeline callopt.Pipeline
	defer pipeline.Close()
	var stages sync.WaitGroup
	defer stages.Wait()
	preparing, stop := context.WithCancel(ctx)
	defer stop()
	read, planned := make(chan aheadBatch), make(chan *clerk.Txn)
	defer close(planned)
	stages.Go(func() {
		defer close(read)
		t.readAhead(preparing, &pipeline, cursor, b.end, read)
	})
	stages.Go(func() {
		defer stop()
		for tx := range planned {
			if _, err := tx.Commit(ctx); err != nil {
				return
			}
		}
	})
	for batch := range read { // the codec runs in the caller's goroutine, which gets its panics
		if t.planAhead(preparing, b, batch, encodedSchema) != nil || !send(preparing, planned, batch.tx) {
			batch.tx.Abort()
			return
		}
	}
}

// send reports whether it has sent a value before ctx has ended.
func send[T any](ctx context.Context, to chan<- T, value T) bool {
	select {
	case to <- value:
		return true
	case <-ctx.Done():
		return false
	}
}

// readProgress returns the cursor of a build and the schema, and whether the build can continue.
func (t *rowStore) readProgress(ctx context.Context, b build) (cursor, encodedSchema []byte, isBuilding bool) {
	stored, err := t.clerk.GetMulti(ctx, b.index.prefix, t.schemaKeys[0])
	if err != nil {
		return nil, nil, false
	}
	s, err := t.parseSchema(stored[1])
	if err != nil {
		return nil, nil, false
	}
	x, err := t.findBuild(s, b)
	return stored[0].Bytes, stored[1].Bytes, err == nil && !x.Ready
}

// readAhead sends the batches from a cursor to the end, or to the first error.
func (t *rowStore) readAhead(
	ctx context.Context, pipeline *callopt.Pipeline, cursor []byte, end string, to chan<- aheadBatch,
) {
	for from := cmp.Or(string(cursor), t.rowPrefix); from < end; {
		tx := t.clerk.Begin()
		pipeline.Add(tx)
		rows, next, err := t.readBatch(ctx, tx, clerk.Range{From: from, To: end})
		if err != nil || !send(ctx, to, aheadBatch{tx: tx, cursor: cursor, rows: rows, next: next}) {
			tx.Abort()
			return
		}
		from, cursor = next, []byte(next)
	}
}

// planAhead adds the writes of a batch. It expects the cursor and the schema, which continueBuild reads.
func (t *rowStore) planAhead(ctx context.Context, b build, batch aheadBatch, encodedSchema []byte) error {
	tx, cursorKey := batch.tx, b.index.prefix
	if err := tx.Expect(cursorKey, batch.cursor); err != nil { // rule: AheadExpectsCursor
		return err
	}
	if err := tx.Expect(t.schemaKeys[0], encodedSchema); err != nil { // rule: AheadExpectsSchema
		return err
	}
	return t.backfill(ctx, tx, b.index, batch.rows, batch.next)
}
