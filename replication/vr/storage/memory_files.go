package storage

import (
	"errors"
	"io"
	"math"
	"slices"

	"github.com/viewline/viewline/replication/internal/filestore"
	"github.com/viewline/viewline/replication/vr/core"
)

// memoryFiles holds the checkpoint files of a Memory.
type memoryFiles struct {
	fs    *filestore.Memory
	store *filestore.Store
	held  []*filestore.Checkpoint // of the current and of the durable checkpoint
}

// fileStore returns the store, which is created on first use.
func (m *Memory) fileStore() *filestore.Store {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.files.store == nil {
		m.files.fs = filestore.NewMemory()
		m.files.store = filestore.New(m.files.fs)
	}
	return m.files.store
}

// WriteFileCheckpoint implements vr.FileStorage.
func (m *Memory) WriteFileCheckpoint(meta core.CheckpointMeta, write writeFilesFunc) error {
	return m.commitFiles(meta, fromSnapshot(write))
}

// commitFiles makes the files of a source the newest checkpoint.
func (m *Memory) commitFiles(meta core.CheckpointMeta, source fileSource) error {
	if err := m.checkNewCheckpoint(meta); err != nil {
		return err
	}
	files, err := m.storeFiles(source)
	if err != nil {
		return err
	}
	writer := memoryWriter{memory: m, memoryCheckpoint: memoryCheckpoint{checkpoint: meta, files: files}}
	if err := writer.Commit(); err != nil {
		return errors.Join(err, files.Release())
	}
	return nil
}

func (m *Memory) storeFiles(source fileSource) (*filestore.Checkpoint, error) {
	return source(m.fileStore(), func(err error) error { return err })
}

// ReadFileCheckpoint implements vr.FileStorage.
func (m *Memory) ReadFileCheckpoint(read readFilesFunc) error { return m.holdFiles().read(read) }

// holdFiles holds the newest checkpoint if it has files, and returns nil otherwise.
func (m *Memory) holdFiles() *heldFiles {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.current.files == nil {
		return nil
	}
	return &heldFiles{meta: m.current.checkpoint, files: m.current.files.Clone(), directory: memoryName}
}

// updateHolds records the files of the current checkpoint, and releases those of checkpoints that are neither current
// nor durable. The caller holds mu.
func (m *Memory) updateHolds() {
	if files := m.current.files; files != nil && !slices.Contains(m.files.held, files) {
		m.files.held = append(m.files.held, files)
	}
	m.files.held = slices.DeleteFunc(m.files.held, func(files *filestore.Checkpoint) bool {
		if files == m.current.files || files == m.durable.files {
			return false
		}
		_ = files.Release() // removing from memory never fails
		return true
	})
}

// verifyFiles reads the files of the newest checkpoint. If one is damaged, the checkpoint is treated as missing. The
// caller holds mu.
func (m *Memory) verifyFiles() []*DamageError {
	if m.current.files != nil {
		files, err := m.files.store.Load(m.current.files.Manifest())
		_ = files.Release() // the checkpoint still holds them
		var damage *DamageError
		if errors.As(fileError(memoryName, m.current.checkpoint.Op, err), &damage) {
			m.current.memoryCheckpoint = memoryCheckpoint{fileDamage: damagedCheckpoint(damage)}
		}
	}
	if m.current.fileDamage == nil {
		return nil
	}
	return []*DamageError{m.current.fileDamage}
}

// corruptFile is Corrupt for RecordCheckpointFile. The caller holds mu.
func (m *Memory) corruptFile(index core.OpNumber, change func(data []byte) []byte) bool {
	if m.current.files == nil {
		return false
	}
	manifest := m.current.files.Manifest()
	files := append([]filestore.File{manifest.Head}, manifest.Files...)
	name := filestore.FileName(files[uint64(index)%uint64(len(files))].ID)
	// No operation of a filestore.Memory fails for a file that is held.
	in, _ := m.files.fs.Open(name)
	before, _ := io.ReadAll(io.NewSectionReader(in, 0, math.MaxInt64))
	if len(before) == 0 {
		return false
	}
	after := change(slices.Clone(before))
	out, _ := m.files.fs.Create(name)
	_, _ = out.Write(after)
	return !slices.Equal(before, after)
}

// copyFiles gives contents of another storage files of their own in this one.
func (m *Memory) copyFiles(data *contents) (err error) {
	if data.files != nil {
		data.files, err = m.storeFiles(fromCheckpoint(data.files))
	}
	return err
}
