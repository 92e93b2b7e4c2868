package storage

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"

	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/replication/internal/filestore"
	"github.com/viewline/viewline/replication/vr"
	"github.com/viewline/viewline/replication/vr/core"
	"github.com/viewline/viewline/replication/vr/transfer"
)

var _ vr.Storage = (*Memory)(nil)

// Memory is an in-memory storage for tests and benchmarks. It keeps its data across Close, so passing the same Memory
// to a new replica simulates a restart after kill -9. PowerCut, LoseSyncs, Corrupt and Copy simulate worse failures.
type Memory struct {
	mu          sync.Mutex // guards all fields below
	current     contents   // what a running replica reads
	durable     contents   // what survives PowerCut
	syncs       uint64
	losingSyncs bool
	lostSyncs   uint64
	// partial is a partly received checkpoint, or nil. It survives PowerCut.
	partial *partialState
	owner   vr.Owner
	files   memoryFiles
	// encoded is current in the disk's encoding. It is nil unless Corrupt was called.
	encoded *encodedContents
}

// contents is the complete state of a storage. Copies share entries and state, which are only appended to beyond the
// end of every copy.
type contents struct {
	hardState core.HardState
	extent    extent
	entries   []core.Entry
	status    logStatus
	memoryCheckpoint
}

// memoryCheckpoint is the newest checkpoint of a Memory. It has either a state or files.
type memoryCheckpoint struct {
	checkpoint core.CheckpointMeta
	state      []byte
	files      *filestore.Checkpoint
	// fileDamage is set if a file was found damaged, until the log or the checkpoint is replaced.
	fileDamage *DamageError
}

// NewMemory returns an empty storage, which needs no Create.
func NewMemory() *Memory { return &Memory{} }

// Claim records the owner.
func (m *Memory) Claim(owner vr.Owner) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	next, err := owner.Succeeds(m.owner)
	if err == nil {
		m.owner = next
	}
	return err
}

// Load returns the stored state. Like Disk.Load, it makes that state durable and clears the shutdown marker.
func (m *Memory) Load() (vr.Loaded, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	findings := m.verifyFiles()
	loaded := vr.Loaded{
		HardState: m.current.hardState, Checkpoint: m.current.checkpoint, Entries: slices.Clone(m.current.entries),
		Fresh: m.current.status == statusFresh && m.current.checkpoint.Op == 0 && len(findings) == 0,
		Clean: m.current.status != statusRunning,
	}
	if err := m.loadEncoded(&loaded, findings); err != nil {
		return vr.Loaded{}, err
	}
	if len(loaded.Damage) > 0 {
		return loaded, nil
	}
	if m.current.status == statusClean {
		m.current.status = statusRunning
	}
	m.sync()
	return loaded, nil
}

// Write stores a batch. It returns ErrGap, and stores nothing, if the batch is not contiguous with the log.
func (m *Memory) Write(batch vr.Batch) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	next, err := m.current.withBatch(&batch)
	if err != nil {
		return err
	}
	before := m.current
	m.current = next
	if batch.Replace != nil {
		m.encoded = nil
	}
	if batch.Sync || before.status != statusRunning || !samePromises(&next.hardState, &before.hardState) {
		m.sync()
	}
	return nil
}

// sync makes all writes durable, unless LoseSyncs is in effect.
func (m *Memory) sync() {
	m.syncs++
	if m.losingSyncs {
		m.lostSyncs++
		return
	}
	m.durable = m.current
	m.durable.entries = slices.Clip(m.durable.entries)
	m.updateHolds()
}

// withBatch returns the contents after a batch is applied.
func (c contents) withBatch(batch *vr.Batch) (contents, error) {
	if base := batch.Replace; base != nil {
		if base.Op > c.checkpoint.Op {
			return c, fmt.Errorf("%w: the log would start after operation %d, but the newest checkpoint is at %d", ErrGap, base.Op, c.checkpoint.Op)
		}
		c.entries, c.extent, c.fileDamage = nil, emptyExtent(*base), nil
	}
	if batch.Truncate && batch.TruncateAbove < c.extent.last {
		if batch.TruncateAbove < c.extent.base {
			return c, fmt.Errorf("%w: the log starts after operation %d, so it cannot end at %d", ErrGap, c.extent.base, batch.TruncateAbove)
		}
		c.entries = slices.Clip(c.entries[:batch.TruncateAbove-c.extent.base])
		c.extent.setEnd(c.entries)
	}
	if batch.TruncateBelow > c.extent.last+1 && (len(batch.Entries) == 0 || batch.Entries[0].Op != c.extent.last+1) {
		base := c.checkpoint
		if batch.TruncateBelow-1 != base.Op {
			return c, fmt.Errorf("%w: the log would start after operation %d, but the newest checkpoint is at %d", ErrGap, batch.TruncateBelow-1, base.Op)
		}
		c.entries, c.extent = nil, emptyExtent(base)
	}
	for n := range batch.Entries {
		if want := c.extent.last + 1 + core.OpNumber(n); batch.Entries[n].Op != want {
			return c, fmt.Errorf("%w: got operation %d, want %d", ErrGap, batch.Entries[n].Op, want)
		}
	}
	c.entries = append(c.entries, batch.Entries...)
	c.extent.setEnd(c.entries)
	if keep := batch.TruncateBelow; keep > c.extent.base+1 {
		if keep > c.extent.last+1 {
			return c, fmt.Errorf("%w: the log ends at operation %d, so it cannot start at %d", ErrGap, c.extent.last, keep)
		}
		dropped := int(keep - 1 - c.extent.base)
		below := c.entries[dropped-1]
		if c.entries = c.entries[dropped:]; dropped >= len(c.entries) {
			c.entries = slices.Clone(c.entries) // releases the memory of the removed entries
		}
		c.extent.base, c.extent.baseHash = below.Op, below.Hash
	}
	c.extent.alignWith(c.checkpoint)
	if batch.HardState != nil {
		c.hardState = *batch.HardState
	}
	c.status = statusRunning
	return c, nil
}

// setEnd sets the end of the log from its entries.
func (e *extent) setEnd(entries []core.Entry) {
	e.last, e.lastHash = e.base, e.baseHash
	if len(entries) > 0 {
		e.last, e.lastHash = entries[len(entries)-1].Op, entries[len(entries)-1].Hash
	}
}

// CreateCheckpoint starts a checkpoint.
func (m *Memory) CreateCheckpoint(meta core.CheckpointMeta) (vr.CheckpointWriter, error) {
	if err := m.checkNewCheckpoint(meta); err != nil {
		return nil, err
	}
	// A state is usually about as large as the previous one, so allocate that much.
	size := len(m.getContents().state)
	return &memoryWriter{memory: m, memoryCheckpoint: memoryCheckpoint{checkpoint: meta, state: make([]byte, 0, size+size/8)}}, nil
}

// checkNewCheckpoint returns an error if a checkpoint with this metadata may not replace the newest one.
func (m *Memory) checkNewCheckpoint(meta core.CheckpointMeta) error {
	if newest := m.getContents().checkpoint.Op; meta.Op < newest || meta.Op == 0 {
		return fmt.Errorf("%w: invalid checkpoint at operation %d; the newest is at %d", ErrGap, meta.Op, newest)
	}
	return nil
}

// OpenCheckpoint opens the newest checkpoint.
func (m *Memory) OpenCheckpoint() (core.CheckpointMeta, io.ReadCloser, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.current.checkpoint.Op == 0 {
		return core.CheckpointMeta{}, nil, vr.ErrNoCheckpoint
	}
	if m.current.files != nil {
		return core.CheckpointMeta{}, nil, vr.ErrFileCheckpoint
	}
	if m.encoded != nil && m.encoded.checkpoint != nil {
		return m.encoded.openCheckpoint(m.current.checkpoint)
	}
	return m.current.checkpoint, io.NopCloser(bytes.NewReader(m.current.state)), nil
}

// Durability returns DurabilitySync: what was written with Sync survives PowerCut.
func (m *Memory) Durability() Durability { return DurabilitySync }

// Log returns the name of this kind of log.
func (m *Memory) Log() string { return "memory" }

// Syncs counts the batches and checkpoints that were made durable.
func (m *Memory) Syncs() uint64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.syncs
}

// MarkClean makes all writes durable and sets the shutdown marker.
func (m *Memory) MarkClean() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.current.status == statusRunning {
		m.current.status = statusClean
	}
	m.sync()
	return nil
}

// Close does nothing.
func (m *Memory) Close() error { return nil }

// setContents replaces the contents.
func (m *Memory) setContents(data contents) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.current = data
	m.sync()
}

// getContents returns the contents.
func (m *Memory) getContents() contents {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.current
}

type memoryWriter struct {
	memory *Memory
	memoryCheckpoint
	done bool
}

func (w *memoryWriter) Write(data []byte) (int, error) {
	w.state = append(w.state, data...)
	return len(data), nil
}

// Commit makes the checkpoint durable. Unlike a batch with Sync, it does not make earlier writes durable.
func (w *memoryWriter) Commit() error {
	m := w.memory
	m.mu.Lock()
	defer m.mu.Unlock()
	if newest := m.current.checkpoint.Op; w.done || w.checkpoint.Op < newest {
		return fmt.Errorf("%w: invalid checkpoint at operation %d; the newest is at %d", ErrGap, w.checkpoint.Op, newest)
	}
	m.current.memoryCheckpoint, w.done = w.memoryCheckpoint, true
	defer m.updateHolds()
	if m.encoded != nil && m.encoded.damaged {
		m.encoded.checkpoint = nil // damage of the log remains
	} else {
		m.encoded = nil
	}
	m.dropPartial(w.checkpoint.Op)
	m.syncs++
	if m.losingSyncs {
		m.lostSyncs++
		return nil
	}
	m.durable.memoryCheckpoint = w.memoryCheckpoint
	return nil
}

func (w *memoryWriter) Abort() error {
	w.done = true
	return nil
}

// HoldCheckpoint opens the newest checkpoint for other replicas.
func (m *Memory) HoldCheckpoint() (vr.HeldCheckpoint, error) {
	if held := m.holdFiles(); held != nil {
		return held.serve(), nil
	}
	meta, body, err := m.OpenCheckpoint()
	if err != nil {
		return nil, err
	}
	state, err := io.ReadAll(body)
	if err = errors.Join(err, body.Close()); err != nil {
		return nil, err
	}
	h := &servedState{state: state, identity: vr.CheckpointIdentity{Meta: meta}}
	for at := 0; at < len(state); at += chunkBytesMax {
		h.sums = append(h.sums, chunkSum(uint32(len(h.sums)), state[at:min(at+chunkBytesMax, len(state))]))
	}
	h.identity.Digest = transfer.DigestOf(h.sums)
	return h, nil
}

// servedState is an in-memory checkpoint that other replicas are fetching.
type servedState struct {
	state    []byte
	sums     []uint32 // of its chunks
	identity vr.CheckpointIdentity
}

func (s *servedState) Identity() vr.CheckpointIdentity { return s.identity }

func (s *servedState) Bytes() uint64 { return uint64(len(s.state)) }

func (s *servedState) Chunk(index uint64) (replication.Chunk, error) {
	if index >= uint64(len(s.sums)) {
		return replication.Chunk{}, io.EOF
	}
	data := s.state[index*chunkBytesMax:]
	return replication.Chunk{Index: index, Checksum: s.sums[index], Data: data[:min(len(data), chunkBytesMax)]}, nil
}

func (s *servedState) Close() error { return nil }

// partialState is a partly received checkpoint of another replica.
type partialState struct {
	identity vr.CheckpointIdentity
	state    []byte
	sums     []uint32
}

// Unfinished returns the partly received checkpoint, if there is one.
func (m *Memory) Unfinished() (vr.CheckpointIdentity, bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.partial == nil {
		return vr.CheckpointIdentity{}, false
	}
	return m.partial.identity, true
}

// ReceiveCheckpoint starts or resumes receiving a checkpoint from another replica.
func (m *Memory) ReceiveCheckpoint(identity vr.CheckpointIdentity) (vr.CheckpointReceiver, error) {
	writer, err := m.CreateCheckpoint(identity.Meta)
	if err != nil {
		return nil, err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.partial == nil || m.partial.identity != identity {
		m.partial = &partialState{identity: identity}
	}
	return &memoryReceiver{memory: m, partialState: *m.partial, writer: writer}, nil
}

// dropPartial removes a partly received checkpoint that is not newer than op. The caller holds mu.
func (m *Memory) dropPartial(op core.OpNumber) {
	if m.partial != nil && m.partial.identity.Meta.Op <= op {
		m.partial = nil
	}
}

type memoryReceiver struct {
	memory *Memory
	partialState
	writer vr.CheckpointWriter
	done   bool
}

func (r *memoryReceiver) Next() uint64 { return uint64(len(r.sums)) }

func (r *memoryReceiver) Bytes() uint64 { return uint64(len(r.state)) }

func (r *memoryReceiver) Write(chunk replication.Chunk) error {
	if err := checkChunk(&chunk, r.Next(), r.Bytes()); err != nil {
		return err
	}
	r.state, r.sums = append(r.state, chunk.Data...), append(r.sums, chunk.Checksum)
	return nil
}

func (r *memoryReceiver) Commit() error {
	if r.identity.Files {
		return errors.Join(r.memory.commitFiles(r.identity.Meta, fromStream(bytes.NewReader(r.state), r.identity)), r.Abort())
	}
	if err := received(r.Next(), r.Bytes()).CheckDigest(&r.identity, transfer.DigestOf(r.sums)); err != nil {
		return errors.Join(err, r.Abort())
	}
	r.done = true
	if _, err := r.writer.Write(r.state); err != nil {
		return err
	}
	return r.writer.Commit()
}

func (r *memoryReceiver) Keep() error { return r.finish(&r.partialState) }

func (r *memoryReceiver) Abort() error { return r.finish(nil) }

func (r *memoryReceiver) finish(kept *partialState) error {
	if r.done {
		return nil
	}
	r.done = true
	r.memory.mu.Lock()
	defer r.memory.mu.Unlock()
	r.memory.partial = kept
	return r.writer.Abort()
}
