package filestore

import (
	"bytes"
	"errors"
	"io/fs"
	"maps"
	"slices"
	"sync"
)

// Memory is an FS in memory. It tracks what is synced, so that Crash can simulate a power failure.
type Memory struct {
	mu      sync.Mutex // guards the maps and all files
	files   map[string]*memoryFile
	durable map[string]*memoryFile // as of the last Sync, without the files removed since
}

type memoryFile struct {
	mu     *sync.Mutex
	data   []byte
	synced int
}

// NewMemory returns an empty Memory.
func NewMemory() *Memory {
	return &Memory{files: map[string]*memoryFile{}, durable: map[string]*memoryFile{}}
}

func notExist(op, name string) error { return &fs.PathError{Op: op, Path: name, Err: fs.ErrNotExist} }

// Create implements FS.
func (m *Memory) Create(name string) (WritableFile, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.files[name] = &memoryFile{mu: &m.mu}
	return m.files[name], nil
}

// Open implements FS.
func (m *Memory) Open(name string) (ReadableFile, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.files[name] == nil {
		return nil, notExist("open", name)
	}
	return m.files[name], nil
}

// Rename implements FS.
func (m *Memory) Rename(from, to string) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	file := m.files[from]
	if file == nil {
		return notExist("rename", from)
	}
	delete(m.files, from)
	m.files[to] = file
	return nil
}

// Remove implements FS. A removal is durable at once, which is the worst case for a checkpoint and frees the memory.
func (m *Memory) Remove(name string) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.files[name] == nil {
		return notExist("remove", name)
	}
	delete(m.files, name)
	delete(m.durable, name)
	return nil
}

// Link implements FS.
func (*Memory) Link(_, _ string) error { return errors.ErrUnsupported }

// LinkTo implements FS.
func (*Memory) LinkTo(_, _ string) error { return errors.ErrUnsupported }

// List implements FS.
func (m *Memory) List() ([]string, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.Sorted(maps.Keys(m.files)), nil
}

// Sync implements FS.
func (m *Memory) Sync() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.durable = maps.Clone(m.files)
	return nil
}

// Crash simulates a power failure. All unsynced content is lost. keep is called for each unsynced name, in sorted
// order, and reports whether the name survives; nil keeps none.
func (m *Memory) Crash(keep func() bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, name := range slices.Sorted(maps.Keys(m.files)) {
		if m.durable[name] != m.files[name] && keep != nil && keep() {
			m.durable[name] = m.files[name]
		}
	}
	for name, file := range m.durable {
		m.durable[name] = &memoryFile{mu: &m.mu, data: file.data[:file.synced:file.synced], synced: file.synced}
	}
	m.files = maps.Clone(m.durable)
}

func (f *memoryFile) Write(data []byte) (int, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.data = append(f.data, data...)
	return len(data), nil
}

func (f *memoryFile) ReadAt(data []byte, offset int64) (int, error) {
	f.mu.Lock()
	content := f.data
	f.mu.Unlock()
	return bytes.NewReader(content).ReadAt(data, offset)
}

func (f *memoryFile) Sync() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.synced = len(f.data)
	return nil
}

func (f *memoryFile) Close() error { return nil }
