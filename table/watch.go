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
// none. Its other arguments, guarantees and errors are those of clerk.Clerk.Watch.
func (t *Table[R]) Watch(
	ctx context.Context, after txn.Timestamp, options clerk.WatchOptions, prefix ...any,
) iter.Seq2[Event[R], error] {
	packed, err := t.key.packLeading(t.rowPrefix, prefix)
	if err != nil {
		return func(yield func(Event[R], error) bool) { yield(Event[R]{}, err) }
	}
	changes := t.clerk.Watch(ctx, after, options, tuplesUnder(packed)) // a watch from 0 starts here, not in the loop
	return func(yield func(Event[R], error) bool) {
		for change, err := range changes {
			var event Event[R]
			if err == nil {
				event, err = t.eventOf(change)
			}
			if !yield(event, err) || err != nil {
				return
			}
		}
	}
}

func (t *Table[R]) eventOf(change clerk.Event) (_ Event[R], err error) {
	var row reflect.Value
	switch {
	case change.OID == "":
		return Event[R]{Progress: true, Mark: change.Mark}, nil
	case change.Bytes != nil:
		row, err = t.decode(change.OID, change.Bytes)
	default:
		row = reflect.New(t.rowType).Elem()
		err = t.setKey(row, change.OID)
	}
	if err != nil {
		return Event[R]{}, err
	}
	return Event[R]{Row: t.typed(row), Deleted: !change.Present, Timestamp: change.Timestamp, Mark: change.Mark}, nil
}
