package staged

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"math"
	"slices"
	"time"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cmd/viewline/internal/linked"
	"github.com/viewline/viewline/internal/admin/backup"
	"github.com/viewline/viewline/internal/admin/backup/bulk"
	"github.com/viewline/viewline/txn"
)

// atomicBytesMax limits the stored keys and the records of a structure that one transaction imports.
const atomicBytesMax = txn.TxnBytesMax / 2

// CheckAlone returns ErrInconsistent if an empty store would refuse the records.
func (s *Set) CheckAlone(ctx context.Context) error {
	return s.each(func(of linked.Structure, records iter.Seq[clerk.Object]) error {
		_, err := check(ctx, of, records, scanNothing)
		return err
	})
}

// Import checks all structures, and then writes their records. timeout limits each wait for the cluster; 0 means no
// limit.
//
// If a structure fits, one transaction checks it again and writes it, so other writers may continue. A larger one is
// written in batches, and so must have no content besides some of the records, as after an interrupted import.
func (s *Set) Import(ctx context.Context, c *clerk.Clerk, timeout time.Duration) error {
	w := &writer{Set: s, clerk: c, timeout: timeout}
	large := map[linked.Structure]survey{}
	err := s.each(func(of linked.Structure, records iter.Seq[clerk.Object]) error {
		found, err := w.checkSnapshot(ctx, of, records)
		if err != nil || found.keys <= s.keysMax && found.bytes <= atomicBytesMax {
			return err
		}
		large[of] = found
		if found.hasOther {
			return ErrNotAtomic
		}
		return nil
	})
	if err != nil {
		return err
	}
	return s.each(func(of linked.Structure, records iter.Seq[clerk.Object]) error {
		if found, isLarge := large[of]; isLarge {
			return w.writeBatches(ctx, of, records, found)
		}
		return w.writeAtomically(ctx, of, slices.Collect(records))
	})
}

// writer is a call of Import.
type writer struct {
	*Set
	clerk   *clerk.Clerk
	timeout time.Duration
}

func (w *writer) checkSnapshot(
	ctx context.Context, of linked.Structure, records iter.Seq[clerk.Object],
) (survey, error) {
	waiting, stall := backup.WithStallTimer(ctx, cmp.Or(w.timeout, math.MaxInt64))
	defer stall.Close()
	found, err := clerk.DoView(waiting, w.clerk, func(s *clerk.Snapshot) (survey, error) {
		stall.Pause()
		return check(ctx, of, records, func(within clerk.Range) iter.Seq2[clerk.Object, error] {
			return timed(stall, s.Scan(waiting, within, clerk.ScanOptions{}))
		})
	})
	if err != nil {
		return found, stall.Explain(err)
	}
	return found, nil
}

// timed runs a timer only while a scan waits.
func timed(stall *backup.StallTimer, scan iter.Seq2[clerk.Object, error]) iter.Seq2[clerk.Object, error] {
	return func(yield func(clerk.Object, error) bool) {
		defer stall.Pause()
		stall.Restart()
		for object, err := range scan {
			stall.Pause()
			if !yield(object, err) {
				return
			}
			stall.Restart()
		}
	}
}

func (w *writer) withTimeout(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithTimeout(ctx, cmp.Or(w.timeout, math.MaxInt64/2))
}

// now returns a new timestamp.
func (w *writer) now(ctx context.Context) (txn.Timestamp, error) {
	ctx, cancel := w.withTimeout(ctx)
	defer cancel()
	return clerk.DoView(ctx, w.clerk, func(s *clerk.Snapshot) (txn.Timestamp, error) { return s.Timestamp(), nil })
}

func (w *writer) writeAtomically(ctx context.Context, of linked.Structure, records []clerk.Object) error {
	ctx, cancel := w.withTimeout(ctx)
	defer cancel()
	err := w.clerk.Update(ctx, func(tx *clerk.Txn) error {
		found, err := check(ctx, of, slices.Values(records), func(within clerk.Range) iter.Seq2[clerk.Object, error] {
			return tx.Scan(ctx, within, clerk.ScanOptions{})
		})
		if err != nil {
			return err
		}
		now, err := w.now(ctx)
		for i := 0; err == nil && i < len(records); i++ {
			switch value, isWritten := found.written(records[i], now); {
			case !isWritten:
			case records[i].Expires != 0:
				err = tx.PutUntil(records[i].OID, value, records[i].Expires)
			default:
				err = tx.Put(records[i].OID, value)
			}
		}
		return err
	})
	w.wrote = w.wrote || err == nil || errors.Is(err, clerk.ErrOutcomeUnknown)
	return err
}

// writeBatches checks the structure again afterwards, because a program may have written to it meanwhile.
func (w *writer) writeBatches(
	ctx context.Context, of linked.Structure, records iter.Seq[clerk.Object], found survey,
) error {
	now, err := w.now(ctx)
	if err != nil {
		return err
	}
	batches := bulk.NewWriter(ctx, w.clerk, w.timeout)
	for record := range records {
		value, isWritten := found.written(record, now)
		if isWritten && batches.Put(record.OID, value, record.Expires) != nil {
			break // Close returns the error
		}
	}
	err = batches.Close()
	w.wrote = w.wrote || batches.Wrote()
	if err != nil {
		return err
	}
	_, err = w.checkSnapshot(ctx, of, slices.Values([]clerk.Object(nil)))
	if errors.Is(err, ErrInconsistent) {
		return fmt.Errorf("another program wrote to it meanwhile, and %w", err)
	}
	return err
}
