package queue

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"time"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/keys"
	"github.com/viewline/viewline/txn"
)

// A key is the queue's prefix followed by a tuple. An item that was never claimed is at (nanoseconds, producer), the only layout
// that release 9fa2822 knows. The other keys begin with a negative number, so they lie outside the range that it reads, and none is
// longer than an item's key. Times are milliseconds of the cluster's clock.
const (
	kindSchedule    = -1 // (kind, time, id), empty: the item is claimed or delayed until then
	kindDead        = -2 // (kind, time, id), empty: the item has been dead since then
	kindRecord      = -3 // (kind, id): the record, as JSON
	kindBody        = -4 // (kind, id): the item, apart from the record so that it is written only once
	kindReservation = -5 // (kind, hash of an item's key or schedule key): the process that runs Take on the item; has a TTL
)

// record is the state of an item from its first claim on. Each record has a body and one index key, of kindSchedule or kindDead.
type record struct {
	id       uint64
	Time     uint64 `json:"time"` // in the index key
	Dead     bool   `json:"dead,omitempty"`
	Attempts int    `json:"attempts"`
	Final    bool   `json:"final,omitempty"` // no attempt follows the current one
	Claim    string `json:"claim,omitempty"` // identifies the current claim, if there is one
	Error    string `json:"error,omitempty"` // why the last attempt failed
}

// delivery is an item that a transaction has removed from the front of the queue.
type delivery struct {
	item   []byte
	record *record // nil if it was never claimed
}

func (q *Queue) key(elements ...any) string {
	key, _ := keys.Append(q.prefix, elements...) // New has checked the prefix
	return key
}

// live returns the range with one key for each item that is not dead: the schedule, and then the unclaimed items.
func (q *Queue) live() clerk.Range { return clerk.Range{From: q.key(kindSchedule), To: q.unclaimed.To} }

func (q *Queue) reservationKey(key string) string {
	sum := sha256.Sum256([]byte(key))
	return q.key(kindReservation, binary.BigEndian.Uint64(sum[:]))
}

func (q *Queue) indexKey(r *record) string {
	if r.Dead {
		return q.key(kindDead, r.Time, r.id)
	}
	return q.key(kindSchedule, r.Time, r.id)
}

// indexTimeMax exceeds every time in an index key, but not the nanoseconds in the key of an item.
const indexTimeMax = 1 << 50

func (q *Queue) parseIndexKey(key string) (at, id uint64, err error) {
	if tuple, err := keys.Unpack(key[len(q.prefix):]); err == nil && len(tuple) == 3 {
		at, isTime := tuple[1].(int64)
		if id, isID := tuple[2].(int64); isTime && isID && at >= 0 && at < indexTimeMax {
			return uint64(at), uint64(id), nil
		}
	}
	return 0, 0, fmt.Errorf("queue: key %.100q has the queue's prefix but does not belong to it", key)
}

// owns reports whether a key has the form of an unclaimed item's, or of an index key. The ranges of those also have the
// keys of a queue whose prefix is a longer tuple.
func (q *Queue) owns(key string) bool {
	if !q.unclaimed.Contains(key) {
		_, _, err := q.parseIndexKey(key)
		return err == nil
	}
	tuple, err := keys.Unpack(key[len(q.prefix):])
	if err != nil || len(tuple) != 2 {
		return false
	}
	switch producer := tuple[1].(type) {
	case int64:
		return producer >= 0
	case uint64:
		return true
	default:
		return false
	}
}

// scanOwn yields the first keys of a range that the queue owns, up to a limit.
func (q *Queue) scanOwn(
	ctx context.Context, s *clerk.Snapshot, within clerk.Range, limit int,
) iter.Seq2[clerk.Object, error] {
	return func(yield func(clerk.Object, error) bool) {
		owned := 0
		for scanned := limit; scanned == limit && within.From < within.To; {
			scanned = 0
			for entry, err := range s.Scan(ctx, within, clerk.ScanOptions{Limit: limit, KeysOnly: true}) {
				if err != nil {
					yield(entry, err)
					return
				}
				scanned++
				within.From = txn.Successor(entry.OID)
				if !q.owns(entry.OID) {
					within.From = q.afterForeign(entry.OID)
					continue
				}
				owned++
				if !yield(entry, nil) || owned == limit {
					return
				}
			}
		}
	}
}

// afterForeign returns where a scan continues after a key of another owner. Among the unclaimed items, it passes all
// keys with the same first element, so that a long queue there costs only one page.
func (q *Queue) afterForeign(key string) string {
	tuple, err := keys.Unpack(key[len(q.prefix):])
	if err != nil || !q.unclaimed.Contains(key) {
		return txn.Successor(key)
	}
	return q.key(tuple[0]) + "\xff"
}

// millis rounds up to milliseconds.
func millis(d time.Duration) uint64 {
	if d <= 0 {
		return 0
	}
	return uint64((d-1)/time.Millisecond) + 1
}

// clusterTime returns the cluster's time in milliseconds, so that workers' clocks do not matter.
func clusterTime(ctx context.Context, tx *clerk.Txn) (uint64, error) {
	s, err := tx.Snapshot(ctx)
	if err != nil {
		return 0, err
	}
	return s.Timestamp().Millis(), nil
}

// reader is a *clerk.Txn or a *clerk.Snapshot.
type reader interface {
	Get(ctx context.Context, key string) ([]byte, error)
}

// load returns an item's record, or clerk.ErrNotFound.
func (q *Queue) load(ctx context.Context, from reader, id uint64) (*record, error) {
	value, err := from.Get(ctx, q.key(kindRecord, id))
	if err != nil {
		return nil, err
	}
	r := &record{id: id}
	if err := json.Unmarshal(value, r); err != nil {
		return nil, fmt.Errorf("queue: the record of item %d is corrupt: %w", id, err)
	}
	return r, nil
}

// save writes a record and its index key, with the time this far in the future. The caller has deleted the previous index key.
func (q *Queue) save(ctx context.Context, tx *clerk.Txn, r *record, after time.Duration) error {
	now, err := clusterTime(ctx, tx)
	if err != nil {
		return err
	}
	r.Time = now + millis(after)
	value, err := json.Marshal(r)
	return errors.Join(err, tx.Put(q.key(kindRecord, r.id), value), tx.Put(q.indexKey(r), nil))
}

// erase deletes a record and its body. The caller has deleted the index key.
func (q *Queue) erase(tx *clerk.Txn, r *record) error {
	return errors.Join(tx.Delete(q.key(kindRecord, r.id)), tx.Delete(q.key(kindBody, r.id)))
}

// remove deletes a key that a scan has found, and returns its item. It returns nil if the key is gone, or if the item's
// last attempt has timed out, in which case it marks the item as dead.
func (q *Queue) remove(ctx context.Context, tx *clerk.Txn, key string) (*delivery, error) {
	values, err := tx.GetMulti(ctx, key)
	if err != nil || !values[0].Present {
		return nil, err
	}
	if err := tx.Delete(key); err != nil || q.unclaimed.Contains(key) {
		return &delivery{item: values[0].Bytes}, err
	}
	_, id, err := q.parseIndexKey(key)
	if err != nil {
		return nil, err
	}
	r, err := q.load(ctx, tx, id)
	if errors.Is(err, clerk.ErrNotFound) { // a conflict, or the rest of the item was deleted by hand
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	if r.Claim != "" {
		r.Claim, r.Error = "", "the claim timed out"
	}
	if r.Final {
		r.Dead = true
		return nil, q.save(ctx, tx, r, 0)
	}
	item, err := tx.Get(ctx, q.key(kindBody, id))
	return &delivery{item: item, record: r}, err
}
