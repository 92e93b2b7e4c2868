// Package rows defines the ordered map in which a spilled shard keeps its compacted keys. It has no implementation, so
// that txn/history stays free of I/O.
package rows

import "errors"

// ErrClosed is returned by a Store that was closed, and by its views and cursors.
var ErrClosed = errors.New("the row store is closed")

// A Store frees the space of overwritten and deleted rows once they take 1/WasteShare of it or, on a nearly full disk,
// 1/FullWasteShare.
const (
	WasteShare     = 8
	FullWasteShare = 128
)

// Reader reads rows. Keys and values are never empty. It is safe for concurrent use.
type Reader interface {
	// Get returns the value of a key, or nil if there is none. The caller may keep the value, but not change it.
	Get(key string) ([]byte, error)
	// Iterate returns a cursor over the keys in [from, to), which does not see later changes.
	Iterate(from, to string, reverse bool) Cursor
}

// Cursor returns rows in order. It is not safe for concurrent use.
type Cursor interface {
	// Next returns the next row, or an empty key at the end or after an error. The caller may keep the value, but not
	// change it.
	Next() (key string, value []byte)
	// Close releases the cursor, and returns the error that ended it early, if any.
	Close() error
}

// View is the content of a Store at one moment.
type View interface {
	Reader
	// Release frees the view.
	Release()
}

// Batch passes rows to add in ascending order of their keys, until add returns an error. A nil value deletes the key.
// add does not keep the value. A Batch may read the Store into which it is ingested.
type Batch func(add func(key string, value []byte) error) error

// Store is a Reader that changes only by whole batches.
type Store interface {
	Reader
	// Cached reports whether Get would return without I/O.
	Cached(key string) bool
	// View captures the current content without I/O.
	View() View
	// Ingest applies a batch of any size atomically, in bounded memory. After an error the content is unchanged, or all
	// further reads fail. Calls must not overlap. Ingest may wait for compactions, but returns once the store is closed.
	Ingest(batch Batch) error
}
