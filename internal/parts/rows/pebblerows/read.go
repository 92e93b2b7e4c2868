package pebblerows

import (
	"bytes"
	"errors"
	"sync"

	"github.com/cockroachdb/pebble/v2"

	"github.com/viewline/viewline/internal/parts/rows"
)

// Cached implements rows.Store.
func (s *store) Cached(key string) bool {
	_, cached := s.cache.get(key)
	return cached || s.err() != nil
}

// Get implements rows.Reader.
func (s *store) Get(key string) ([]byte, error) {
	if value, cached := s.cache.get(key); cached && s.err() == nil {
		s.hits.Add(1)
		return value, nil
	}
	s.misses.Add(1)
	epoch := s.cache.epoch.Load()
	row, err := s.read(s.db, key)
	if err != nil {
		return nil, err
	}
	s.cache.fill(row, epoch)
	return row.value(), nil
}

func (s *store) read(from pebble.Reader, key string) (row cachedRow, err error) {
	err = s.use(func() error {
		value, block, err := from.Get([]byte(key))
		row = newCachedRow(key, value)
		if errors.Is(err, pebble.ErrNotFound) {
			return nil
		} else if err != nil {
			return err
		}
		return block.Close()
	})
	return row, err
}

// Iterate implements rows.Reader.
func (s *store) Iterate(from, to string, reverse bool) rows.Cursor {
	return s.iterate(s.db, from, to, reverse)
}

func (s *store) iterate(reader pebble.Reader, from, to string, reverse bool) *cursor {
	c := &cursor{store: s, step: (*pebble.Iterator).First, nextStep: (*pebble.Iterator).Next}
	if reverse {
		c.step, c.nextStep = (*pebble.Iterator).Last, (*pebble.Iterator).Prev
	}
	c.err = s.err()
	if from < to {
		c.iterator, c.err = s.newIterator(reader, &pebble.IterOptions{LowerBound: []byte(from), UpperBound: []byte(to)})
	}
	return c
}

// newIterator returns an iterator, which must be passed to closeHandle.
func (s *store) newIterator(reader pebble.Reader, bounds *pebble.IterOptions) (iterator *pebble.Iterator, err error) {
	err = s.use(func() (err error) {
		if iterator, err = reader.NewIter(bounds); err == nil {
			s.handles.Store(iterator, nil)
		}
		return err
	})
	return iterator, err
}

// cursor implements rows.Cursor.
type cursor struct {
	store          *store
	iterator       *pebble.Iterator // nil at the end
	step, nextStep func(*pebble.Iterator) bool
	err            error
}

// Next implements rows.Cursor.
func (c *cursor) Next() (key string, value []byte) {
	if c.iterator == nil {
		return "", nil
	}
	c.err = c.store.use(func() error {
		if !c.step(c.iterator) {
			return c.iterator.Error()
		}
		stored, err := c.iterator.ValueAndErr()
		key, value, c.step = string(c.iterator.Key()), bytes.Clone(stored), c.nextStep
		return err
	})
	if c.err != nil || key == "" {
		c.release()
		return "", nil
	}
	return key, value
}

func (c *cursor) release() {
	if c.iterator != nil {
		c.store.closeHandle(c.iterator)
		c.iterator = nil
	}
}

// Close implements rows.Cursor.
func (c *cursor) Close() error {
	c.release()
	return c.err
}

// View implements rows.Store.
func (s *store) View() rows.View {
	v := &view{store: s}
	v.err = s.use(func() error {
		batches := s.batches.Load()
		v.snapshot = s.db.NewSnapshot()
		s.handles.Store(v.snapshot, batches)
		return nil
	})
	return v
}

// view implements rows.View.
type view struct {
	store    *store
	snapshot *pebble.Snapshot

	mu  sync.RWMutex // is held for reading while snapshot is used
	err error        // why snapshot cannot be used; guarded by mu
}

// Get implements rows.Reader.
func (v *view) Get(key string) ([]byte, error) {
	v.mu.RLock()
	defer v.mu.RUnlock()
	if v.err != nil {
		return nil, v.err
	}
	row, err := v.store.read(v.snapshot, key)
	if err != nil {
		return nil, err
	}
	return row.value(), nil
}

// Iterate implements rows.Reader.
func (v *view) Iterate(from, to string, reverse bool) rows.Cursor {
	v.mu.RLock()
	defer v.mu.RUnlock()
	if v.err != nil {
		return &cursor{err: v.err}
	}
	return v.store.iterate(v.snapshot, from, to, reverse)
}

// Release implements rows.View.
func (v *view) Release() {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.err = rows.ErrClosed
	v.store.closeHandle(v.snapshot)
	v.store.signalChange()
}
