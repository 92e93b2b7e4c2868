package storage

import (
	"bufio"
	"bytes"
	"errors"
	"io"
	"iter"
	"slices"

	"github.com/viewline/viewline/replication/vr"
	"github.com/viewline/viewline/replication/vr/core"
)

// Record identifies a part of a Memory's contents, for Corrupt.
type Record uint8

// The records that can be corrupted.
const (
	RecordHardState Record = iota
	RecordExtent
	RecordShutdownMarker
	RecordEntry
	RecordCheckpoint
	// RecordCheckpointFile is the head or a file of a checkpoint of files; RecordCheckpoint is then its manifest.
	RecordCheckpointFile
)

// memoryName is the file name in a Memory's damage errors.
const memoryName = "memory"

// encodedContents is a Memory's contents in the disk's encoding, with one run per entry.
type encodedContents struct {
	loaded     bool                // Load found no damage
	damaged    bool                // Load found damage, which remains until the log is replaced
	metadata   [RecordEntry][]byte // hard state, extent, shutdown marker
	keys, runs [][]byte
	membership core.EncodedMembership
	checkpoint []byte
}

// PowerCut simulates a power loss: it discards all data that is not durable, including syncs lost to LoseSyncs.
func (m *Memory) PowerCut() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.current, m.encoded = m.durable, nil
	m.updateHolds()
}

// LoseSyncs simulates a disk that ignores fsync: while lose is true, writes succeed but do not become durable.
func (m *Memory) LoseSyncs(lose bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.losingSyncs = lose
}

// LostSyncs returns the number of syncs that were ignored because of LoseSyncs.
func (m *Memory) LostSyncs() uint64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.lostSyncs
}

// Copy returns a copy of the durable state, with which a test can simulate a restore from an old backup.
func (m *Memory) Copy() *Memory {
	m.mu.Lock()
	defer m.mu.Unlock()
	copied, data := NewMemory(), m.durable
	var damage *DamageError
	if errors.As(fileError(memoryName, data.checkpoint.Op, copied.copyFiles(&data)), &damage) {
		data.memoryCheckpoint = memoryCheckpoint{fileDamage: damagedCheckpoint(damage)}
	}
	copied.current, copied.durable = data, data
	copied.updateHolds()
	return copied
}

// Corrupt modifies the bytes of one record, and reports whether the record exists and has changed. For RecordEntry, op
// selects the entry. For RecordCheckpointFile it selects the file, modulo their number, with 0 for the head. The next
// Load, or a reader of the checkpoint, decodes the bytes as a Disk would. Call it only
// while no replica uses the storage, because writes before the next Load are lost.
func (m *Memory) Corrupt(record Record, op core.OpNumber, change func(data []byte) []byte) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	if record == RecordCheckpointFile {
		return m.corruptFile(op, change)
	}
	if m.encoded == nil || m.encoded.loaded {
		m.encoded = encodeContents(&m.current)
	}
	data := m.encoded.find(record, op)
	if data == nil || len(*data) == 0 {
		return false
	}
	before := slices.Clone(*data)
	*data = change(*data)
	return !bytes.Equal(before, *data)
}

// Torn returns a change for Corrupt that keeps only the first bytes of a record.
func Torn(kept int) func([]byte) []byte {
	return func(data []byte) []byte { return data[:min(kept, len(data))] }
}

// Flipped returns a change for Corrupt that flips one bit of a record.
func Flipped(bit int) func([]byte) []byte {
	return func(data []byte) []byte {
		data[bit/8%len(data)] ^= 1 << (bit % 8)
		return data
	}
}

func encodeContents(i *contents) *encodedContents {
	s := &encodedContents{metadata: [RecordEntry][]byte{
		RecordHardState: encodeHardState(i.hardState), RecordExtent: encodeExtent(i.extent), RecordShutdownMarker: encodeMarker(shutdownMarker{status: i.status}),
	}, membership: i.hardState.Membership}
	for n := range i.entries {
		s.keys = append(s.keys, runKey(i.entries[n].Op))
		s.runs = append(s.runs, appendEntry(nil, &i.entries[n]))
	}
	if i.checkpoint.Op > 0 {
		header, state := checkpointHeader{meta: i.checkpoint, hasFiles: i.files != nil}, i.state
		if header.hasFiles {
			state = i.files.Manifest().Encode()
		}
		s.checkpoint = header.encodeFile(slices.Collect(slices.Chunk(state, chunkBytesMax)))
	}
	return s
}

func (c *encodedContents) find(record Record, op core.OpNumber) *[]byte {
	if record < RecordEntry {
		return &c.metadata[record]
	}
	if record == RecordCheckpoint {
		return &c.checkpoint
	}
	n := slices.IndexFunc(c.keys, func(key []byte) bool { return bytes.Equal(key, runKey(op)) })
	if n < 0 {
		return nil
	}
	return &c.runs[n]
}

// loadEncoded decodes the contents after Corrupt, and records any damage in loaded. findings is the damage of the
// checkpoint's files.
func (m *Memory) loadEncoded(loaded *vr.Loaded, findings []*DamageError) error {
	s := m.encoded
	if s == nil || s.loaded {
		loaded.Damage = toVRDamage(salvage(memoryName, m.current.extent, loaded, findings))
		return nil
	}
	read, err := s.read()
	if err != nil {
		return err
	}
	if s.checkpoint != nil && len(findings) == 0 {
		if findings = s.verifyCheckpoint(m.current.checkpoint); len(findings) > 0 {
			m.current.memoryCheckpoint = memoryCheckpoint{}
		}
	}
	entries, damage := readLog(memoryName, read.extent, s.all())
	loaded.Checkpoint, loaded.Entries = m.current.checkpoint, entries
	loaded.Damage = toVRDamage(salvage(memoryName, read.extent, loaded, append(findings, damage...)))
	if s.damaged = len(loaded.Damage) > 0; !s.damaged {
		read.entries, read.memoryCheckpoint = entries, m.current.memoryCheckpoint
		m.current, s.loaded = read, true
	}
	return nil
}

// verifyCheckpoint reads the whole checkpoint.
func (c *encodedContents) verifyCheckpoint(meta core.CheckpointMeta) []*DamageError {
	_, body, err := c.openCheckpoint(meta)
	if err == nil {
		_, err = io.Copy(io.Discard, body)
	}
	var damage *DamageError
	if errors.As(err, &damage) {
		return []*DamageError{damagedCheckpoint(damage)}
	}
	return nil
}

func (c *encodedContents) read() (i contents, err error) {
	var m shutdownMarker
	if i.hardState, err = decodeHardState(c.metadata[RecordHardState]); err != nil {
		return i, damagedRecord(memoryName, keyHardState, err)
	}
	i.hardState.Membership = c.membership
	if i.extent, err = decodeExtent(c.metadata[RecordExtent]); err != nil {
		return i, damagedRecord(memoryName, keyExtent, err)
	}
	if m, err = decodeMarker(c.metadata[RecordShutdownMarker]); err != nil {
		return i, damagedRecord(memoryName, keyMarker, err)
	}
	i.status = m.status
	return i, nil
}

func (c *encodedContents) all() iter.Seq2[[]byte, []byte] {
	return func(yield func(key, value []byte) bool) {
		for n := range c.keys {
			if !yield(c.keys[n], c.runs[n]) {
				return
			}
		}
	}
}

// openCheckpoint decodes the checkpoint as if it were a file.
func (c *encodedContents) openCheckpoint(meta core.CheckpointMeta) (core.CheckpointMeta, io.ReadCloser, error) {
	reader := &checkpointReader{
		decoder: checkpointDecoder{source: bufio.NewReader(bytes.NewReader(c.checkpoint))}, meta: meta, path: memoryName,
		file: io.NopCloser(nil),
	}
	found, err := reader.decoder.header()
	if err == nil && found != meta {
		err = errors.New("the header belongs to another checkpoint")
	}
	if err != nil {
		return meta, nil, reader.wrapError(meta.Op, err)
	}
	return meta, reader, nil
}
