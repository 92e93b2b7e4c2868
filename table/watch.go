package table

import (
	"context"
	"iter"
	"reflect"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/txn"
)

// Event is a change of a row, or a progress notification.
type Event[R any] struct {
	// Row is the new row. After a delete, and with WatchOptions.KeysOnly, only its primary key is set.
	Row R
	// Deleted is set if the row was deleted.
	Deleted bool
	// Progress is set if the event has only a Mark. WatchOptions.Marks enables such events.
	Progress bool
	// Timestamp and Mark are as in clerk.Event. Pass the Mark to Watch to resume.
	Timestamp, Mark txn.Timestamp
}

// Watch streams the changes of the rows whose primary key begins with the values of prefix, or of all rows if there are
// none. Its other arguments, guarantees and errors are those of clerk.Clerk.Watch. It also ends at a row that does not
// decode, with ErrMismatch and the Timestamp and Mark of that change; see SkipUndecodable.
//
// An event with Mark >= Timestamp ends a transaction, also if rows are skipped: the last row that is returned then has
// that Mark, and follows the reports of the transaction's skipped rows. No progress notification splits a transaction.
//
// If all rows of a transaction are skipped, its only event is a progress notification, which needs WatchOptions.Marks.
func (t *Table[R]) Watch(
	ctx context.Context, after txn.Timestamp, options clerk.WatchOptions, prefix ...any,
) iter.Seq2[Event[R], error] {
	events := t.core.watch(ctx, after, options, prefix)
	return func(yield func(Event[R], error) bool) {
		events(func(e rowEvent, err error) bool {
			return yield(Event[R]{
				Row: typed[R](e.Row), Deleted: e.Deleted, Progress: e.Progress, Timestamp: e.Timestamp, Mark: e.Mark,
			}, err)
		})
	}
}

type rowEvent = Event[reflect.Value]

func (t handle) watch(
	ctx context.Context, after txn.Timestamp, options clerk.WatchOptions, prefix []any,
) iter.Seq2[rowEvent, error] {
	packed, err := t.key.packLeading(t.rowPrefix, prefix)
	if err != nil {
		return func(yield func(rowEvent, error) bool) { yield(rowEvent{}, err) }
	}
	changes := t.clerk.Watch(ctx, after, options, tuplesUnder(packed)) // a watch from 0 starts here, not in the loop
	return func(yield func(rowEvent, error) bool) {
		w := &rowWatch{table: t, marks: options.Marks, yield: func(event rowEvent, err error) bool {
			if event.Mark != 0 && ctx.Err() != nil { // only the clerk's error follows, so no Mark passes a dropped row
				return true
			}
			return yield(event, err) && err == nil
		}}
		for change, err := range changes {
			if !w.handle(change, err) {
				return
			}
		}
	}
}

// rowWatch converts the changes of a watch to events. Its methods and yield return false when the watch has ended.
type rowWatch struct {
	table handle
	marks bool
	yield func(rowEvent, error) bool
	// held is the latest row of an incomplete transaction. If the remaining rows are skipped, it gets their Mark.
	held *rowEvent
}

func (w *rowWatch) handle(change clerk.Event, err error) bool {
	if err != nil {
		return w.release() && w.yield(rowEvent{}, err)
	}
	event, err := w.table.eventOf(change)
	isComplete := change.Mark >= change.Timestamp
	if err != nil && w.table.skip(change.OID, err) {
		return !isComplete || w.complete(change.Mark)
	}
	if !w.release() {
		return false
	}
	if err == nil && !isComplete && w.table.skipped != nil {
		w.held = new(event)
		return true
	}
	return w.yield(event, err)
}

// complete ends a transaction whose last row is skipped.
func (w *rowWatch) complete(mark txn.Timestamp) bool {
	if w.held != nil {
		w.held.Mark = mark
	}
	return w.release() && (!w.marks || w.yield(rowEvent{Progress: true, Mark: mark}, nil))
}

// release yields the held row, if there is one.
func (w *rowWatch) release() bool {
	held := w.held
	w.held = nil
	return held == nil || w.yield(*held, nil)
}

func (t *rowStore) eventOf(change clerk.Event) (rowEvent, error) {
	if change.OID == "" {
		return rowEvent{Progress: true, Mark: change.Mark}, nil
	}
	row, err := t.decodeOrKey(change.OID, change.Bytes)
	return rowEvent{Row: row, Deleted: !change.Present, Timestamp: change.Timestamp, Mark: change.Mark}, err
}
