package register

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/viewline/viewline/internal/base/ctxerr"
	"github.com/viewline/viewline/internal/base/env"
	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/replication/register/internal/core"
	"github.com/viewline/viewline/replication/transport"
)

// Backend is the value for transport.Local.Backend.
const Backend = "register"

const (
	retransmitIntervalDefault = 50 * time.Millisecond
	// inFlightBytesMax bounds a member's calls in flight; further ones wait. Each counts callBytes and its key and value.
	inFlightBytesMax = 16 << 20
	callBytes        = 2 << 10
)

// Options configures a Member. RetransmitInterval and Logger are optional.
type Options struct {
	// Directory, Self and Members are the arguments that Create was given.
	Directory string
	Self      replication.ReplicaID
	Members   []replication.ReplicaID
	// Group is the transport of replica Self, with the addresses of the other members. Close it after the Member.
	Group *transport.Group
	// RetransmitInterval is the minimum time before a request is sent again; the default is 50 ms. The backoff grows
	// to 16 times as much.
	RetransmitInterval time.Duration
	// Logger receives disk failures, and a warning for the first invalid message. nil: nothing is logged.
	Logger *slog.Logger
}

// Member is one member of a group. Its methods are safe for concurrent use.
type Member struct {
	group       *transport.Group
	storage     *storage
	logger      *slog.Logger
	fingerprint uint32 // of the members
	inFlight    *semaphore.Weighted
	needsSync   chan struct{}
	// alive is cancelled by Close or a disk failure, with a cause that matches replication.ErrClosed.
	alive   context.Context
	stop    context.CancelCauseFunc
	running sync.WaitGroup
	warned  sync.Once
	close   func() error

	mu      sync.Mutex // guards the state of core, and waiting
	core    *core.Member
	waiting map[core.RequestID]chan<- core.Write
}

// Open starts a member from a directory that Create has initialized. It does not wait for the other members.
func Open(o Options) (*Member, error) {
	identity, err := identityOf(o.Self, o.Members)
	if err != nil {
		return nil, err
	}
	if o.Directory == "" || o.Group == nil || o.RetransmitInterval < 0 {
		return nil, fmt.Errorf("%w: Directory and Group are required, and RetransmitInterval must not be negative", ErrInvalid)
	}
	m := &Member{
		group: o.Group, logger: cmp.Or(o.Logger, slog.New(slog.DiscardHandler)), fingerprint: checksum(appendIDs(nil, identity.Members...)),
		inFlight: semaphore.NewWeighted(inFlightBytesMax), needsSync: make(chan struct{}, 1),
		core: core.New(identity, rand.Uint64()), waiting: map[core.RequestID]chan<- core.Write{},
	}
	if m.storage, err = openStorage(o.Directory, m.core.Restore); err != nil {
		return nil, fmt.Errorf("open %s: %w", o.Directory, err)
	}
	m.alive, m.stop = context.WithCancelCause(context.Background())
	m.close = sync.OnceValue(func() error {
		m.stop(replication.ErrClosed)
		m.group.Receive(nil)
		m.running.Wait()
		return m.storage.close()
	})
	m.running.Go(m.syncLoop)
	m.running.Go(func() { m.tickLoop(cmp.Or(o.RetransmitInterval, retransmitIntervalDefault)) })
	m.group.Receive(m.receive)
	return m, nil
}

func identityOf(self replication.ReplicaID, members []replication.ReplicaID) (core.Identity, error) {
	ids := make([]uint32, len(members))
	for i, id := range members {
		ids[i] = uint32(id)
	}
	slices.Sort(ids)
	if !slices.Contains(members, self) || ids[0] == 0 || len(slices.Compact(ids)) != len(members) {
		return core.Identity{}, fmt.Errorf("%w: the members %v must be distinct, not 0, and include this member, %d", ErrInvalid, members, self)
	}
	return core.Identity{Self: uint32(self), Members: ids}, nil
}

// Close stops the member. Calls in flight fail with replication.ErrClosed. Close is idempotent.
func (m *Member) Close() error { return m.close() }

// Err returns nil while the member runs. After Close or a disk failure, it returns the reason, which matches
// replication.ErrClosed.
func (m *Member) Err() error { return context.Cause(m.alive) }

// Fsyncs returns the number of fsyncs for writes since Open.
func (m *Member) Fsyncs() uint64 { return m.storage.fsyncs.Load() }

// call starts an operation in the core, and waits for its result.
func (m *Member) call(ctx context.Context, w core.Write, start func(core.Write) core.RequestID) (core.Write, error) {
	if err := checkLimits(w); err != nil {
		return core.Write{}, err
	}
	// When the member stops, the calls in flight return, which in turn admits and ends those that wait here.
	size := int64(callBytes + writeBytes(w))
	if m.inFlight.Acquire(ctx, size) != nil {
		return core.Write{}, ctxerr.Cause(ctx)
	}
	defer m.inFlight.Release(size)
	var id core.RequestID
	result := make(chan core.Write, 1)
	m.step(func() {
		id = start(w)
		m.waiting[id] = result
	})
	select {
	case done := <-result:
		return done, nil
	case <-m.alive.Done():
		return core.Write{}, m.Err()
	case <-ctx.Done():
		m.step(func() {
			m.core.Cancel(id)
			delete(m.waiting, id)
		})
		return core.Write{}, fmt.Errorf("register: waiting for a majority: %w", ctxerr.Cause(ctx))
	}
}

// step runs a change of the core under the lock, and performs its output. It does nothing once the member has stopped.
func (m *Member) step(change func()) {
	if m.alive.Err() != nil {
		return
	}
	m.mu.Lock()
	change()
	output, needsSync := m.core.TakeOutput(), m.core.NeedsSync()
	for _, result := range output.Results {
		m.waiting[result.Request] <- result.Write // buffered, and each operation has one result
		delete(m.waiting, result.Request)
	}
	m.mu.Unlock()
	for _, message := range output.Messages {
		m.group.Send(message.To, encodeMessage(message, m.fingerprint))
	}
	if needsSync {
		env.Notify(m.needsSync)
	}
}

func (m *Member) receive(from uint32, payload []byte) {
	message, err := decodeMessage(payload, m.fingerprint)
	if err != nil {
		m.warned.Do(func() { m.logger.Warn("dropping invalid messages", "from", from, "error", err) })
		return
	}
	message.From = from
	m.step(func() { m.core.Receive(message) })
}

// syncLoop writes batches to disk. The requests that arrive during one batch form the next.
func (m *Member) syncLoop() {
	for {
		select {
		case <-m.needsSync:
		case <-m.alive.Done():
			return
		}
		var batch []core.Write
		m.step(func() { batch = m.core.BeginSync() })
		if err := m.storage.write(batch); err != nil {
			// After a failed fsync the file's content is unknown, so the member must not continue.
			m.logger.Error("the member has stopped because a write to its disk failed", "error", err)
			m.stop(fmt.Errorf("%w: writing %s: %w", replication.ErrClosed, m.storage.path, err))
			return
		}
		m.step(func() { m.core.EndSync(batch) })
	}
}

func (m *Member) tickLoop(interval time.Duration) {
	ticker := time.NewTicker(interval)
	defer ticker.Stop()
	for {
		select {
		case <-ticker.C:
			m.step(m.core.Tick)
		case <-m.alive.Done():
			return
		}
	}
}
