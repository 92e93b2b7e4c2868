package storage

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"

	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/replication/vr"
	"github.com/viewline/viewline/replication/vr/core"
	"github.com/viewline/viewline/replication/vr/transfer"
)

var _ vr.Storage = (*Memory)(nil)

// Memory is a storage in memory, for tests and measurements only: it ends with its process. It keeps its data across
// Close. So giving the same Memory to a new replica simulates a restart after kill -9, and with PowerCut, LoseSyncs,
// Spoil and Copy a restart after worse failures.
type Memory struct {
	mu      sync.Mutex // guards all fields below
	current contents   // what a process reads
	durable contents   // what remains after a power cut
	syncs   uint64
	lying   bool
	lies    uint64
	// partial is a partly received checkpoint of another replica, which is durable; nil: none.
	partial *partialState
	owner   vr.Owner
	// spoiled is current as bytes, once a test has changed some of them.
	spoiled *spoiled
}

// contents is everything that a storage holds. Copies share entries and state, which only grow beyond the ends of all
// copies.
type contents struct {
	hardState  core.HardState
	extent     extent
	entries    []core.Entry
	checkpoint core.CheckpointMeta
	state      []byte
	life       life
}

// NewMemory makes an empty storage. Create is not needed.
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

// Load returns everything. Like that of a disk, it makes durable what it returns, and removes the mark of a clean
// end.
func (m *Memory) Load() (vr.Loaded, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	loaded := vr.Loaded{
		HardState: m.current.hardState, Checkpoint: m.current.checkpoint, Entries: slices.Clone(m.current.entries),
		Fresh: m.current.life == lifeFresh && m.current.checkpoint.Op == 0, Clean: m.current.life != lifeRunning,
	}
	if err := m.readSpoiled(&loaded); err != nil {
		return vr.Loaded{}, err
	}
	if len(loaded.Damage) > 0 {
		return loaded, nil
	}
	if m.current.life == lifeClean {
		m.current.life = lifeRunning
	}
	m.sync()
	return loaded, nil
}

// Write stores a batch. It returns ErrGap, and stores nothing, if the batch does not connect to the log.
func (m *Memory) Write(batch vr.Batch) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	next, err := m.current.after(&batch)
	if err != nil {
		return err
	}
	before := m.current
	if m.current = next; batch.Replace != nil {
		m.spoiled = nil
	}
	if batch.Sync || before.life != lifeRunning || !samePromises(&next.hardState, &before.hardState) {
		m.sync()
	}
	return nil
}

// sync makes everything written durable, or after LoseSyncs only pretends to.
func (m *Memory) sync() {
	m.syncs++
	if m.lying {
		m.lies++
		return
	}
	m.durable = m.current
	m.durable.entries = slices.Clip(m.durable.entries)
}

// after returns the contents with a batch added.
func (i contents) after(batch *vr.Batch) (contents, error) {
	if base := batch.Replace; base != nil {
		if base.Op > i.checkpoint.Op {
			return i, fmt.Errorf("%w: the log would begin after operation %d, the newest checkpoint is of %d", ErrGap, base.Op, i.checkpoint.Op)
		}
		i.entries, i.extent = nil, beginning(*base)
	}
	if batch.Truncate && batch.TruncateAbove < i.extent.last {
		if batch.TruncateAbove < i.extent.base {
			return i, fmt.Errorf("%w: the log begins after operation %d, it cannot end at %d", ErrGap, i.extent.base, batch.TruncateAbove)
		}
		i.entries = slices.Clip(i.entries[:batch.TruncateAbove-i.extent.base])
		i.extent.end(i.entries)
	}
	if batch.TruncateBelow > i.extent.last+1 && (len(batch.Entries) == 0 || batch.Entries[0].Op != i.extent.last+1) {
		base := i.checkpoint
		if batch.TruncateBelow-1 != base.Op {
			return i, fmt.Errorf("%w: the log would begin after operation %d, the newest checkpoint is of %d", ErrGap, batch.TruncateBelow-1, base.Op)
		}
		i.entries, i.extent = nil, beginning(base)
	}
	for n := range batch.Entries {
		if want := i.extent.last + 1 + core.OpNumber(n); batch.Entries[n].Op != want {
			return i, fmt.Errorf("%w: operation %d where %d belongs", ErrGap, batch.Entries[n].Op, want)
		}
	}
	i.entries = append(i.entries, batch.Entries...)
	i.extent.end(i.entries)
	if keep := batch.TruncateBelow; keep > i.extent.base+1 {
		if keep > i.extent.last+1 {
			return i, fmt.Errorf("%w: the log ends at operation %d, it cannot begin at %d", ErrGap, i.extent.last, keep)
		}
		dropped := int(keep - 1 - i.extent.base)
		below := i.entries[dropped-1]
		if i.entries = i.entries[dropped:]; dropped >= len(i.entries) {
			i.entries = slices.Clone(i.entries) // releases the memory of the removed entries
		}
		i.extent.base, i.extent.baseHash = below.Op, below.Hash
	}
	i.extent.join(i.checkpoint)
	if batch.HardState != nil {
		i.hardState = *batch.HardState
	}
	i.life = lifeRunning
	return i, nil
}

// end sets the end of the log from its entries.
func (e *extent) end(entries []core.Entry) {
	e.last, e.lastHash = e.base, e.baseHash
	if len(entries) > 0 {
		e.last, e.lastHash = entries[len(entries)-1].Op, entries[len(entries)-1].Hash
	}
}

// CreateCheckpoint starts a checkpoint.
func (m *Memory) CreateCheckpoint(meta core.CheckpointMeta) (vr.CheckpointWriter, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if newest := m.current.checkpoint.Op; meta.Op < newest || meta.Op == 0 {
		return nil, fmt.Errorf("%w: a checkpoint of operation %d after one of %d", ErrGap, meta.Op, newest)
	}
	// A state is usually about as large as the previous one, so allocate that much.
	return &memoryWriter{memory: m, meta: meta, state: make([]byte, 0, len(m.current.state)+len(m.current.state)/8)}, nil
}

// OpenCheckpoint opens the newest checkpoint.
func (m *Memory) OpenCheckpoint() (core.CheckpointMeta, io.ReadCloser, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.current.checkpoint.Op == 0 {
		return core.CheckpointMeta{}, nil, vr.ErrNoCheckpoint
	}
	if m.spoiled != nil && m.spoiled.checkpoint != nil {
		return m.spoiled.openCheckpoint(m.current.checkpoint)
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

// MarkClean makes everything durable and sets the mark.
func (m *Memory) MarkClean() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.current.life == lifeRunning {
		m.current.life = lifeClean
	}
	m.sync()
	return nil
}

// Close does nothing.
func (m *Memory) Close() error { return nil }

// hold replaces the contents.
func (m *Memory) hold(everything contents) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.current = everything
	m.sync()
}

// held returns the contents.
func (m *Memory) held() contents {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.current
}

type memoryWriter struct {
	memory *Memory
	meta   core.CheckpointMeta
	state  []byte
	done   bool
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
	if newest := m.current.checkpoint.Op; w.done || w.meta.Op < newest {
		return fmt.Errorf("%w: a checkpoint of operation %d after one of %d", ErrGap, w.meta.Op, newest)
	}
	m.current.checkpoint, m.current.state, w.done = w.meta, w.state, true
	if m.spoiled != nil && m.spoiled.damaged {
		m.spoiled.checkpoint = nil // damage of the log remains
	} else {
		m.spoiled = nil
	}
	m.dropPartial(w.meta.Op)
	m.syncs++
	if m.lying {
		m.lies++
		return nil
	}
	m.durable.checkpoint, m.durable.state = w.meta, w.state
	return nil
}

func (w *memoryWriter) Abort() error {
	w.done = true
	return nil
}

// HoldCheckpoint opens the newest checkpoint for other replicas.
func (m *Memory) HoldCheckpoint() (vr.HeldCheckpoint, error) {
	meta, body, err := m.OpenCheckpoint()
	if err != nil {
		return nil, err
	}
	state, err := io.ReadAll(body)
	if err = errors.Join(err, body.Close()); err != nil {
		return nil, err
	}
	h := &heldState{state: state, identity: vr.CheckpointIdentity{Meta: meta}}
	for at := 0; at < len(state); at += chunkBytesMax {
		h.sums = append(h.sums, chunkSum(uint32(len(h.sums)), state[at:min(at+chunkBytesMax, len(state))]))
	}
	h.identity.Digest = transfer.DigestOf(h.sums)
	return h, nil
}

// heldState is a state that other replicas are reading.
type heldState struct {
	state    []byte
	sums     []uint32 // of its chunks
	identity vr.CheckpointIdentity
}

func (h *heldState) Identity() vr.CheckpointIdentity { return h.identity }

func (h *heldState) Bytes() uint64 { return uint64(len(h.state)) }

func (h *heldState) Chunk(index uint64) (replication.Chunk, error) {
	if index >= uint64(len(h.sums)) {
		return replication.Chunk{}, io.EOF
	}
	data := h.state[index*chunkBytesMax:]
	return replication.Chunk{Index: index, Checksum: h.sums[index], Data: data[:min(len(data), chunkBytesMax)]}, nil
}

func (h *heldState) Close() error { return nil }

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

// ReceiveCheckpoint starts or continues receiving a checkpoint of another replica.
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
	if err := received(r.Next(), r.Bytes()).CheckDigest(&r.identity, transfer.DigestOf(r.sums), 0); err != nil {
		return errors.Join(err, r.Abort())
	}
	r.done = true
	if _, err := r.writer.Write(r.state); err != nil {
		return err
	}
	return r.writer.Commit()
}

func (r *memoryReceiver) Keep() error { return r.leave(&r.partialState) }

func (r *memoryReceiver) Abort() error { return r.leave(nil) }

func (r *memoryReceiver) leave(kept *partialState) error {
	if r.done {
		return nil
	}
	r.done = true
	r.memory.mu.Lock()
	defer r.memory.mu.Unlock()
	r.memory.partial = kept
	return r.writer.Abort()
}
