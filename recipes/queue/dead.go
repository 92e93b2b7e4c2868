package queue

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"time"

	"github.com/viewline/viewline/clerk"
)

// deadPage is how many dead items are read from one snapshot.
const deadPage = 16

// ErrNotDead means that no dead item has the given ID.
var ErrNotDead = errors.New("queue: no such dead item")

// DeadItem is a dead letter: an item whose last allowed attempt failed.
type DeadItem struct {
	ID uint64
	// Item must not be changed.
	Item      []byte
	Attempts  int
	LastError string
	// Since is when the item became dead, by the cluster's clock.
	Since time.Time
}

// Dead yields the dead items, oldest first. The loop may call Requeue and Discard. Items that become dead during the
// loop are omitted. An error, which is one of View, ends the sequence.
//
// An item whose last attempt timed out becomes dead when a worker finds it.
func (q *Queue) Dead(ctx context.Context) iter.Seq2[DeadItem, error] {
	return func(yield func(DeadItem, error) bool) {
		rest := clerk.Range{From: q.key(kindDead)}
		for {
			page, err := clerk.DoView(ctx, q.clerk, func(s *clerk.Snapshot) ([]DeadItem, error) {
				if rest.To == "" {
					rest.To = q.key(kindDead, s.Timestamp().Millis()+1)
				}
				return q.readDead(ctx, s, rest)
			})
			if err != nil {
				yield(DeadItem{}, err)
				return
			}
			for _, dead := range page {
				if !yield(dead, nil) {
					return
				}
				rest.From = q.key(kindDead, dead.Since.UnixMilli(), dead.ID+1)
			}
			if len(page) < deadPage {
				return
			}
		}
	}
}

func (q *Queue) readDead(ctx context.Context, s *clerk.Snapshot, within clerk.Range) (page []DeadItem, err error) {
	for entry, err := range q.scanOwn(ctx, s, within, deadPage) {
		if err != nil {
			return nil, err
		}
		at, id, err := q.parseIndexKey(entry.OID)
		if err != nil {
			return nil, err
		}
		r, item, err := q.loadDead(ctx, s, id)
		if err != nil {
			return nil, err
		}
		page = append(page, DeadItem{ID: id, Item: item, Attempts: r.Attempts, LastError: r.Error, Since: time.UnixMilli(int64(at))})
	}
	return page, nil
}

func (q *Queue) loadDead(ctx context.Context, from reader, id uint64) (*record, []byte, error) {
	r, err := q.load(ctx, from, id)
	if errors.Is(err, clerk.ErrNotFound) || err == nil && !r.Dead {
		return nil, nil, fmt.Errorf("%w: %d", ErrNotDead, id)
	} else if err != nil {
		return nil, nil, err
	}
	item, err := from.Get(ctx, q.key(kindBody, id))
	return r, item, err
}

// Requeue moves a dead item to the end of the queue, as a new item without attempts. The errors are ErrNotDead and those of Update.
func (q *Queue) Requeue(ctx context.Context, id uint64) error { return q.removeDead(ctx, id, q.AddIn) }

// Discard deletes a dead item. The errors are ErrNotDead and those of Update.
func (q *Queue) Discard(ctx context.Context, id uint64) error {
	return q.removeDead(ctx, id, func(*clerk.Txn, []byte) error { return nil })
}

func (q *Queue) removeDead(ctx context.Context, id uint64, then func(*clerk.Txn, []byte) error) error {
	return q.clerk.Update(ctx, func(tx *clerk.Txn) error {
		r, item, err := q.loadDead(ctx, tx, id)
		if err != nil {
			return err
		}
		return errors.Join(tx.Delete(q.indexKey(r)), q.erase(tx, r), then(tx, item))
	})
}
