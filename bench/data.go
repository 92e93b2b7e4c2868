package bench

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/base/env"
	"github.com/viewline/viewline/internal/measure/benchcli"
	"github.com/viewline/viewline/txn"
)

// A transaction that loads or scans data ends when it reaches one of these limits.
const (
	batchKeysMax  = 500
	loadKeysMax   = 5000 // replaces batchKeysMax while loading
	batchBytesMax = 4 << 20
)

// loader writes keys in batches.
type loader struct {
	clerk   *clerk.Clerk
	prefix  string // of all keys
	flushed func() // called after each batch
	keys    int
	batch   []clerk.Object
	bytes   int
	err     error // the first
}

// load writes all keys that generate puts.
func (l *loader) load(ctx context.Context, generate func(put func(string, []byte) error) error) error {
	err := generate(func(key string, value []byte) error { return l.put(ctx, key, value) })
	if err == nil {
		err = l.flush(ctx)
	}
	if err != nil {
		return fmt.Errorf("bench: load: %w", err)
	}
	return nil
}

func (l *loader) put(ctx context.Context, key string, value []byte) error {
	if l.err == nil && !strings.HasPrefix(key, l.prefix) {
		l.err = fmt.Errorf("%w: the key %.100q does not start with %q", ErrOptions, key, l.prefix)
	}
	if l.err != nil {
		return l.err
	}
	l.batch, l.bytes = append(l.batch, clerk.Object{OID: key, Value: value}), l.bytes+len(key)+len(value)
	if len(l.batch) < loadKeysMax && l.bytes < batchBytesMax {
		return nil
	}
	return l.flush(ctx)
}

func (l *loader) flush(ctx context.Context) error {
	if l.err != nil || len(l.batch) == 0 {
		return l.err
	}
	l.err = retryOverloaded(ctx, func() error { return l.commit(ctx) })
	if l.err == nil {
		l.keys += len(l.batch)
		l.flushed()
		benchcli.ReportLoaded(ctx, l.keys)
	}
	l.batch, l.bytes = l.batch[:0], 0
	return l.err
}

// commit writes the batch.
func (l *loader) commit(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, operationTimeout)
	defer cancel()
	return l.clerk.Update(ctx, func(tx *clerk.Txn) (err error) {
		for _, object := range l.batch {
			err = errors.Join(err, tx.Put(object.OID, object.Value))
		}
		return err
	})
}

// overloadTimeout bounds the wait for a shard that is slowing its writers down.
const overloadTimeout = 10 * time.Minute

// retryOverloaded repeats a commit while overload prevents it. A commit that may have succeeded is not repeated,
// because the history would lack it.
func retryOverloaded(ctx context.Context, commit func() error) error {
	began := time.Now()
	for {
		err := commit()
		overloaded := errors.Is(err, clerk.ErrOverloaded) && !errors.Is(err, clerk.ErrOutcomeUnknown)
		if !overloaded || time.Since(began) >= overloadTimeout {
			return err
		}
		if err := env.Sleep(ctx, env.Machine(), pollPeriod); err != nil {
			return err
		}
	}
}

// scanPages passes the keys below a prefix to visit, in order. Each page has its own snapshot, so that the size of the
// data is not limited by the shards' retention or by the memory for one recorded transaction.
func scanPages(ctx context.Context, c *clerk.Clerk, prefix string, visit func([]clerk.Object) error) error {
	for rest := clerk.Prefix(prefix + "/"); ; {
		page, err := firstPage(ctx, c, rest)
		if err != nil || len(page) == 0 {
			return err
		}
		if err := visit(page); err != nil {
			return err
		}
		rest.From = txn.Successor(page[len(page)-1].OID)
	}
}

func firstPage(ctx context.Context, c *clerk.Clerk, within clerk.Range) (page []clerk.Object, err error) {
	ctx, cancel := context.WithTimeout(ctx, operationTimeout)
	defer cancel()
	err = c.View(ctx, func(s *clerk.Snapshot) error {
		bytes := 0
		for object, err := range s.Scan(ctx, within, clerk.ScanOptions{Limit: batchKeysMax}) {
			if err != nil {
				return err
			}
			if page, bytes = append(page, object), bytes+len(object.Value); bytes >= batchBytesMax {
				break
			}
		}
		return nil
	})
	return page, err
}

// inspect scans the run's data once, and passes it to visit and to the Check of a Workload. The scan is complete even
// if Check stops early.
func (r *run) inspect(ctx context.Context, c *clerk.Clerk, visit func([]clerk.Object)) (found inspection, err error) {
	scanned := false
	data := func(yield func(string, []byte) bool) {
		if scanned {
			err = fmt.Errorf("%w: Workload.Check can read the data only once", ErrOptions)
			return
		}
		scanned = true
		wanted := true
		err = scanPages(ctx, c, r.options.Prefix, func(page []clerk.Object) error {
			for _, object := range page {
				wanted = wanted && yield(object.OID, object.Value)
			}
			visit(page)
			return nil
		})
	}
	if w, ok := asTallied(r.workload); ok {
		found.tally, found.violation = w.Check(data)
	}
	if !scanned {
		data(func(string, []byte) bool { return false })
	}
	return found, err
}

// inspectFinal is inspect as a part of the history, so that the checker detects lost writes.
func (r *run) inspectFinal(ctx context.Context) (inspection, error) {
	return r.inspect(ctx, r.loader, func([]clerk.Object) { r.verifyRecorded() })
}

// verifyRecorded checks the history so far, while no operation is running. verify reports an error later.
func (r *run) verifyRecorded() { _ = r.verifier.step() }
