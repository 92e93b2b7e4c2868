package vr

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/viewline/viewline/internal/base/env"
	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/replication/vr/core"
	"github.com/viewline/viewline/replication/vr/transfer"
)

// checkpointServer keeps open the checkpoints that other replicas are fetching. A transfer.HoldSet decides which.
type checkpointServer struct {
	env     env.Env
	timeout time.Duration
	limiter *rateLimiter

	mu    *sync.Mutex // guards what follows
	holds *transfer.HoldSet
	held  map[uint64]*openCheckpoint
}

func newCheckpointServer(e env.Env, options Options) checkpointServer {
	holding := transfer.NewHoldSet(options.HoldCheckpointsMax)
	return checkpointServer{
		env: e, timeout: options.HoldTimeout, limiter: &rateLimiter{bytesPerSecond: options.ServeBytesPerSecond}, mu: &sync.Mutex{},
		holds: &holding, held: map[uint64]*openCheckpoint{},
	}
}

// openCheckpoint is one checkpoint that other replicas are fetching.
type openCheckpoint struct {
	number     uint64
	header     []byte
	checkpoint HeldCheckpoint
	unpackTime time.Duration // see unpackTime
	idle       env.Timer     // runs while there are no readers
	grace      int64         // the bytes of archived log that may still be written before it ages; guarded like refs
	refs       int           // 1 while held, plus 1 for each read in progress; guarded by checkpointServer.mu
}

// unpackBytesPerSecond is the assumed rate at which a slow disk unpacks a checkpoint of files.
const unpackBytesPerSecond = 16 << 20

// unpackTime returns how long a receiver may need after the last chunk before it asks for the log above the checkpoint.
func unpackTime(checkpoint HeldCheckpoint) time.Duration {
	if !checkpoint.Identity().Files {
		return 0
	}
	return time.Duration(checkpoint.Bytes()/unpackBytesPerSecond) * time.Second
}

// chunk reads a chunk, unless the checkpoint has been released.
func (s *checkpointServer) chunk(h *openCheckpoint, index uint64) (replication.Chunk, error) {
	s.mu.Lock()
	isHeld := s.held[h.number] != nil
	if isHeld {
		h.refs++
	}
	s.mu.Unlock()
	if !isHeld {
		return replication.Chunk{}, replication.ErrCheckpointGone
	}
	defer s.unref(h)
	return h.checkpoint.Chunk(index)
}

// unref drops a reference to a checkpoint, and closes it after the last one.
func (s *checkpointServer) unref(h *openCheckpoint) {
	s.mu.Lock()
	h.refs--
	last := h.refs == 0
	s.mu.Unlock()
	if last {
		_ = h.checkpoint.Close() // it was only read
	}
}

// resume returns the held checkpoint that a reader wants to resume, or nil.
func (s *checkpointServer) resume(wanted CheckpointIdentity) *openCheckpoint {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.read(s.holds.Resume(wanted))
}

// read registers a reader of the checkpoint with this number, and returns the checkpoint. The caller holds mu.
func (s *checkpointServer) read(number uint64) *openCheckpoint {
	h := s.held[number]
	if h != nil {
		h.idle.Stop()
	}
	return h
}

// add holds a checkpoint for a reader. If the same one is held already, the new one is closed.
func (s *checkpointServer) add(checkpoint HeldCheckpoint) (*openCheckpoint, error) {
	s.mu.Lock()
	number, release, again, err := s.holds.Add(checkpoint.Identity())
	h := s.read(number)
	if err == nil && !again {
		h = &openCheckpoint{number: number, checkpoint: checkpoint, unpackTime: unpackTime(checkpoint), refs: 1}
		h.grace = int64(checkpoint.Bytes() / graceShare)
		h.header = encodeCheckpointHeader(checkpoint.Identity(), checkpoint.Bytes())
		h.idle = s.env.AfterFunc(s.timeout, func() { s.expire(h) })
		h.idle.Stop()
		s.held[number] = h
	}
	s.mu.Unlock()
	s.release(release)
	if err != nil || again {
		err = errors.Join(err, checkpoint.Close())
	}
	return h, err
}

// release releases checkpoints that are no longer held; numbers that were released before are ignored.
func (s *checkpointServer) release(numbers ...uint64) {
	for _, number := range numbers {
		s.mu.Lock()
		h := s.held[number]
		delete(s.held, number)
		s.mu.Unlock()
		if h != nil {
			h.idle.Stop()
			s.unref(h)
		}
	}
}

// leave unregisters a reader.
func (s *checkpointServer) leave(h *openCheckpoint) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.holds.Leave(h.number) {
		h.idle.Reset(s.timeout + h.unpackTime)
	}
}

// expire releases a checkpoint that has not been read for a while.
func (s *checkpointServer) expire(h *openCheckpoint) {
	s.mu.Lock()
	expired := s.holds.Expire(h.number)
	s.mu.Unlock()
	if expired {
		s.release(h.number)
	}
}

// drop releases a damaged checkpoint.
func (s *checkpointServer) drop(h *openCheckpoint) {
	s.mu.Lock()
	s.holds.Drop(h.number)
	s.mu.Unlock()
	s.release(h.number)
}

// holdInterval measures the log since the last checkpoint that counted towards Options.HoldCheckpointsMax. Checkpoints of
// files are frequent however large the state is, so counting each would leave too little time to transfer a large one.
type holdInterval struct {
	operations uint64
	bytes      int
}

func (i *holdInterval) add(operations uint64, bytes int) {
	i.operations, i.bytes = i.operations+operations, i.bytes+bytes
}

// take reports whether the longest checkpoint interval has passed, and if so begins the next.
func (i *holdInterval) take(o *Options) bool {
	if i.operations < o.CheckpointEveryMax && i.bytes < o.CheckpointBytes {
		return false
	}
	i.operations, i.bytes = 0, max(i.bytes-o.CheckpointBytes, 0)%o.CheckpointBytes
	return true
}

// graceShare gives a large checkpoint more time for its transfer: it ages only once the log has grown by 1/graceShare
// of its size. An archive keeps that much anyway.
const graceShare = 4

// takeHoldInterval reports whether a new checkpoint ages the held ones.
func (l *eventLoop) takeHoldInterval() bool {
	if !l.holdInterval.take(&l.options) {
		return false
	}
	return l.archive.storage == nil || !l.checkpointServer.takeGrace(l.options.CheckpointBytes)
}

// takeGrace deducts bytes of log from the grace of each held checkpoint, and reports whether any had enough.
func (s *checkpointServer) takeGrace(bytes int) (enough bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, h := range s.held {
		h.grace -= int64(bytes)
		enough = enough || h.grace >= 0
	}
	return enough
}

// advance handles a newer checkpoint, which ages the held ones if counts is set. It returns the op-number above which the
// log must be kept for them, or 0 if none is held.
func (s *checkpointServer) advance(op core.OpNumber, counts bool) core.OpNumber {
	if !counts {
		op = 0 // no checkpoint is older
	}
	s.mu.Lock()
	least, released := s.holds.Advance(op)
	s.mu.Unlock()
	s.release(released...)
	return least
}

// checkRequest returns nil if the newest checkpoint satisfies the request.
func (s *checkpointServer) checkRequest(request *transfer.Request, newest CheckpointIdentity) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	err := s.holds.CheckRequest(request, &newest)
	switch {
	case errors.Is(err, transfer.ErrGone):
		return replication.ErrCheckpointGone
	case errors.Is(err, transfer.ErrTooOld):
		return fmt.Errorf("%w at operation %d or above", ErrNoCheckpoint, request.AtLeast)
	default:
		return err
	}
}

func (s *checkpointServer) count() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.holds.Count()
}

// close releases everything and refuses new readers.
func (s *checkpointServer) close() {
	s.mu.Lock()
	released := s.holds.Close()
	s.mu.Unlock()
	s.release(released...)
}

// serveCheckpoint opens a checkpoint for a peer, on a goroutine of the transport: the newest one, or the one that the
// peer has partly received.
func (r *Replica) serveCheckpoint(_ core.ReplicaID, request replication.CheckpointRequest) ([]byte, replication.ChunkReader, error) {
	if r.options.isWitness() {
		return nil, nil, fmt.Errorf("%w: a witness has no state", ErrNoCheckpoint)
	}
	h, err := r.holdForRepair(request)
	if err != nil {
		r.reportDamage(err)
		return nil, nil, err
	}
	r.counters.serves.Add(1)
	served := &servedCheckpoint{replica: r, held: h, next: request.First}
	served.reading, served.end = context.WithCancel(r.background)
	return h.header, served, nil
}

func (r *Replica) holdFor(request replication.CheckpointRequest) (*openCheckpoint, error) {
	wanted := transfer.Request{Resume: len(request.Resume) > 0, AtLeast: core.OpNumber(request.AtLeast)}
	if wanted.Resume {
		var err error
		if wanted.Identity, _, err = decodeCheckpointHeader(request.Resume); err != nil {
			return nil, err
		}
		if h := r.checkpointServer.resume(wanted.Identity); h != nil {
			return h, nil
		}
	}
	checkpoint, err := r.options.Storage.HoldCheckpoint()
	if err != nil {
		return nil, err
	}
	if err := r.checkpointServer.checkRequest(&wanted, checkpoint.Identity()); err != nil {
		return nil, errors.Join(err, checkpoint.Close())
	}
	return r.checkpointServer.add(checkpoint)
}

// servedCheckpoint is a checkpoint that is being sent to a peer.
type servedCheckpoint struct {
	replica *Replica
	held    *openCheckpoint
	next    uint64
	once    sync.Once
	reading context.Context // until Close, or the end of the replica
	end     context.CancelFunc
}

// Next reads the next chunk, subject to the rate limit. It notifies the event loop if the checkpoint is damaged.
func (c *servedCheckpoint) Next() (replication.Chunk, error) {
	chunk, err := c.replica.checkpointServer.chunk(c.held, c.next)
	if err != nil {
		if errors.Is(err, ErrDamaged) {
			c.replica.checkpointServer.drop(c.held)
		}
		c.replica.reportDamage(err)
		return replication.Chunk{}, err
	}
	if err := c.replica.checkpointServer.limiter.wait(c.reading, c.replica.env, len(chunk.Data)); err != nil {
		return replication.Chunk{}, err
	}
	c.next++
	c.replica.counters.serveBytes.Add(uint64(len(chunk.Data)))
	return chunk, nil
}

// Close unregisters the reader.
func (c *servedCheckpoint) Close() error {
	c.once.Do(func() {
		c.end()
		c.replica.checkpointServer.leave(c.held)
	})
	return nil
}

// rateLimiter limits the number of bytes per second.
type rateLimiter struct {
	bytesPerSecond int // 0: no limit

	mu   sync.Mutex
	next time.Time // when the next bytes are due
}

// wait waits until that many bytes are allowed, or until ctx ends.
func (l *rateLimiter) wait(ctx context.Context, e env.Env, bytes int) error {
	if l.bytesPerSecond == 0 {
		return nil
	}
	l.mu.Lock()
	now := e.Now()
	due := now
	if l.next.After(due) {
		due = l.next
	}
	l.next = due.Add(time.Duration(bytes) * time.Second / time.Duration(l.bytesPerSecond))
	l.mu.Unlock()
	if env.Sleep(ctx, e, due.Sub(now)) != nil {
		return replication.ErrClosed
	}
	return nil
}
