package vr

import (
	"sync"

	"github.com/viewline/viewline/internal/base/env"
	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/replication/vr/core"
)

// proposal is an operation queued for the core.
type proposal struct {
	view      core.ViewNumber
	operation []byte
	done      func(replication.Result)
}

// read is a read barrier queued for the core.
type read struct {
	view core.ViewNumber
	done func(error)
}

// work is the content of the mailbox.
type work struct {
	responses   []core.Outgoing // completed from the archive
	messages    []core.Message
	proposals   []proposal
	reads       []read
	checkpoints []chan<- error // callers of Checkpoint; each channel is buffered
	handovers   []handoverWork
	stale       []staleWork
	// reconfigurations are callers of Reconfigure.
	reconfigurations []*reconfiguration
	finished         *jobResult // at most one job runs at a time
	// ticked means that a tick is due. damage reports a corrupt checkpoint. failure is an error of the state machine,
	// which stops the replica.
	ticked          bool
	damage, failure error
}

// clear keeps the slices' memory but releases what they refer to.
func (w *work) clear() {
	clear(w.messages)
	clear(w.proposals)
	clear(w.reads)
	clear(w.checkpoints)
	clear(w.handovers)
	clear(w.stale)
	clear(w.reconfigurations)
	*w = work{
		messages: w.messages[:0], proposals: w.proposals[:0], reads: w.reads[:0], checkpoints: w.checkpoints[:0], handovers: w.handovers[:0],
		reconfigurations: w.reconfigurations[:0],
		stale:            w.stale[:0],
	}
}

// mailbox collects input while the event loop is busy, so everything that arrives during one fsync forms the next
// batch. Adding to it never blocks.
type mailbox struct {
	// wake has a token whenever the mailbox holds input that the event loop has not taken.
	wake chan struct{}

	limits Options

	mu     sync.Mutex // guards what follows
	closed error
	work   work
	awake  bool
	// These count the pending requests, both in work and taken by the event loop.
	operations, operationBytes, reads, stale int
	messageBytes                             int
}

func newMailbox(limits Options) *mailbox {
	return &mailbox{wake: make(chan struct{}, 1), limits: limits}
}

// put runs change under the lock, and wakes the event loop if it succeeds.
func (m *mailbox) put(change func() error) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.closed != nil {
		return m.closed
	}
	if err := change(); err != nil {
		return err
	}
	m.signal()
	return nil
}

// signal wakes the event loop. The caller holds mu.
func (m *mailbox) signal() {
	if !m.awake {
		m.awake = true
		env.Notify(m.wake)
	}
}

// putProposal is called by Submit. It does not use put because it is on the hot path. An error means that the
// operation did not happen.
func (m *mailbox) putProposal(p proposal) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.closed != nil {
		return m.closed
	}
	if m.operations >= m.limits.QueueMax || m.operationBytes+len(p.operation) > m.limits.QueueBytesMax {
		return replication.ErrOverloaded
	}
	m.operations++
	m.operationBytes += len(p.operation)
	m.work.proposals = append(m.work.proposals, p)
	m.signal()
	return nil
}

func (m *mailbox) putRead(r read) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.closed != nil {
		return m.closed
	}
	if m.reads >= m.limits.ReadsMax {
		return replication.ErrOverloaded
	}
	m.reads++
	m.work.reads = append(m.work.reads, r)
	m.signal()
	return nil
}

// putMessage adds a message of the given size, and reports whether there was room. The size does not matter for that,
// or small messages could keep a large one out.
func (m *mailbox) putMessage(message core.Message, size int) bool {
	return m.put(func() error {
		if len(m.work.messages) >= m.limits.MessagesMax || m.messageBytes >= m.limits.MessagesBytesMax {
			return replication.ErrOverloaded
		}
		m.messageBytes += size
		m.work.messages = append(m.work.messages, message)
		return nil
	}) == nil
}

// checkpointsMax bounds the callers of Checkpoint that wait in the mailbox.
const checkpointsMax = 1024

func (m *mailbox) putCheckpoint(done chan<- error) error {
	return m.put(func() error {
		if len(m.work.checkpoints) >= checkpointsMax {
			return replication.ErrOverloaded
		}
		m.work.checkpoints = append(m.work.checkpoints, done)
		return nil
	})
}

// post passes another goroutine's result to the event loop. After close, the result is discarded.
func (m *mailbox) post(update func(*work)) {
	_ = m.put(func() error {
		update(&m.work)
		return nil
	})
}

// take returns the content of the mailbox and puts an empty work in its place.
func (m *mailbox) take(empty work) work {
	m.mu.Lock()
	defer m.mu.Unlock()
	taken := m.work
	m.work, m.awake, m.messageBytes = empty, false, 0
	return taken
}

// release subtracts completed operations and reads from the counts.
func (m *mailbox) release(operations, bytes, reads int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.operations -= operations
	m.operationBytes -= bytes
	m.reads -= reads
}

// close makes the mailbox refuse everything with err from now on, and returns what is still in it.
func (m *mailbox) close(err error) work {
	m.mu.Lock()
	defer m.mu.Unlock()
	rest := m.work
	m.work = work{}
	if m.closed == nil {
		m.closed = err
	}
	return rest
}
