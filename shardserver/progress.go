package shardserver

import (
	"github.com/viewline/viewline/internal/parts/rows"
	"github.com/viewline/viewline/internal/parts/service"
)

// progressStore is the store as the state reads it. A step that reads more rows than the caches hold can take seconds
// on a healthy disk, so each row counts as progress. Otherwise each primary in turn would withdraw during that request.
type progressStore struct {
	rows.Store
	loop *service.Runner
}

// Get implements rows.Reader.
func (s progressStore) Get(key string) ([]byte, error) {
	defer s.loop.Progress()
	return s.Store.Get(key)
}

// Iterate implements rows.Reader.
func (s progressStore) Iterate(from, to string, reverse bool) rows.Cursor {
	return progressCursor{s.Store.Iterate(from, to, reverse), s.loop}
}

// Ingest implements rows.Store. Each row shows that the fold advances.
func (s progressStore) Ingest(batch rows.Batch) error {
	return s.Store.Ingest(func(add func(key string, value []byte) error) error {
		return batch(func(key string, value []byte) error {
			defer s.loop.Shortage().Ease()
			return add(key, value)
		})
	})
}

type progressCursor struct {
	rows.Cursor
	loop *service.Runner
}

// Next implements rows.Cursor.
func (c progressCursor) Next() (key string, value []byte) {
	defer c.loop.Progress()
	return c.Cursor.Next()
}
