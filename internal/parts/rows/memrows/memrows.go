// Package memrows is a rowfiles.Engine in memory, for tests and the simulator. It is deterministic.
package memrows

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"slices"
	"sync"

	"github.com/viewline/viewline/internal/parts/rows"
	"github.com/viewline/viewline/internal/parts/rows/rowfiles"
	"github.com/viewline/viewline/replication"
)

// Engine implements rowfiles.Engine. The zero value has no faults.
type Engine struct {
	// BeforeRead, if set, is called before each read that misses the cache, with its first key. An error fails the read
	// and damages the store.
	BeforeRead func(key string) error
	// BeforeIngest, if set, is called before each Ingest. An error fails only that call.
	BeforeIngest func() error
}

// Create implements rowfiles.Engine.
func (e Engine) Create() (rowfiles.Store, error) { return e.newStore(), nil }

func (e Engine) newStore() *store {
	return &store{engine: e, content: map[string][]byte{}, cached: map[string]bool{}}
}

// Open implements rowfiles.Engine.
func (e Engine) Open(index replication.FileID, files replication.FileReader) (rowfiles.Store, error) {
	file, err := files.Open(index)
	if err != nil {
		return nil, err
	}
	data, err := io.ReadAll(file)
	var pairs [][2][]byte
	if err := cmp.Or(err, file.Close(), json.Unmarshal(data, &pairs)); err != nil {
		return nil, err
	}
	s := e.newStore()
	for _, pair := range pairs {
		s.content[string(pair[0])] = pair[1]
	}
	return s, nil
}

type store struct {
	engine Engine

	mu      sync.Mutex
	content map[string][]byte // immutable; Ingest replaces it
	cached  map[string]bool
	stats   rowfiles.Stats
	closed  bool
}

func (s *store) view() view {
	s.mu.Lock()
	defer s.mu.Unlock()
	return view{s, s.content}
}

func (s *store) View() rows.View { return s.view() }

func (s *store) Iterate(from, to string, reverse bool) rows.Cursor {
	return s.view().Iterate(from, to, reverse)
}

func (s *store) Cached(key string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.cached[key]
}

func (s *store) Get(key string) ([]byte, error) {
	counter := &s.stats.CacheHits
	if !s.Cached(key) {
		if err := s.read(key); err != nil {
			return nil, err
		}
		counter = &s.stats.CacheMisses
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	*counter++
	s.cached[key] = true
	return s.content[key], nil
}

// read stands for an access to the disk.
func (s *store) read(key string) (err error) {
	if s.engine.BeforeRead != nil {
		err = s.engine.BeforeRead(key)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return rows.ErrClosed
	}
	s.stats.Damage = cmp.Or(s.stats.Damage, err)
	return err
}

func (s *store) Ingest(batch rows.Batch) error {
	if s.engine.BeforeIngest != nil {
		if err := s.engine.BeforeIngest(); err != nil {
			return err
		}
	}
	next, last := maps.Clone(s.view().content), ""
	err := batch(func(key string, value []byte) error {
		if key <= last {
			return fmt.Errorf("memrows: key %q follows %q", key, last)
		}
		last, next[key] = key, bytes.Clone(value)
		if value == nil {
			delete(next, key)
		}
		return nil
	})
	if err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.content = next
	clear(s.cached)
	return nil
}

func (s *store) Save(files replication.FileWriter) (replication.FileID, error) {
	content := s.view().content
	pairs := make([][2][]byte, 0, len(content))
	for _, key := range slices.Sorted(maps.Keys(content)) {
		pairs = append(pairs, [2][]byte{[]byte(key), content[key]})
	}
	return files.Create(func(to io.Writer) error { return json.NewEncoder(to).Encode(pairs) })
}

func (s *store) Stats() rowfiles.Stats {
	s.mu.Lock()
	defer s.mu.Unlock()
	stats := s.stats
	for key, value := range s.content {
		stats.Rows, stats.RowBytes = stats.Rows+1, stats.RowBytes+int64(len(key)+len(value))
	}
	stats.DiskBytes = stats.RowBytes
	return stats
}

func (s *store) Close() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.closed = true
	clear(s.cached)
	return nil
}

type view struct {
	store   *store
	content map[string][]byte
}

func (view) Release() {}

func (v view) Get(key string) ([]byte, error) {
	if err := v.store.read(key); err != nil {
		return nil, err
	}
	return v.content[key], nil
}

func (v view) Iterate(from, to string, reverse bool) rows.Cursor {
	c := &cursor{content: v.content, err: v.store.read(from)}
	for key := range v.content {
		if from <= key && key < to && c.err == nil {
			c.keys = append(c.keys, key)
		}
	}
	slices.Sort(c.keys)
	if reverse {
		slices.Reverse(c.keys)
	}
	return c
}

type cursor struct {
	content map[string][]byte
	keys    []string
	err     error
}

func (c *cursor) Next() (key string, value []byte) {
	if len(c.keys) > 0 {
		key, c.keys = c.keys[0], c.keys[1:]
	}
	return key, c.content[key]
}

func (c *cursor) Close() error { return c.err }
