package lease

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/base/ctxerr"
	"github.com/viewline/viewline/internal/base/env"
	"github.com/viewline/viewline/keys"
	"github.com/viewline/viewline/txn"
)

const (
	// waiterTTLMin and waiterTTLMax bound the time to live of a waiter's heartbeat, which is otherwise Options.Lasts.
	waiterTTLMin, waiterTTLMax = time.Second, 5 * time.Second
	// pollMin and pollMax bound the backoff between polls. At pollMax a watch takes over. Polling is faster only
	// while the lease changes hands every few round trips.
	pollMin, pollMax = time.Millisecond, 8 * time.Millisecond
	// leaveWait is how long a failed Acquire waits for its removal from the queue.
	leaveWait = 100 * time.Millisecond
	// heartbeatBatchMin and heartbeatBatchMax are how many heartbeats are read at once.
	heartbeatBatchMin, heartbeatBatchMax = 4, 4096
	// placementTries bounds the search for a key on the lease's shard.
	placementTries = 1 << 14
	// suffixMax is the maximum number of bytes that the queue's keys add to the lease's name.
	suffixMax = 32
)

// waiter is one caller's entry in the queue for a lease. The queue is one key with the waiters' IDs in arrival order, 8
// bytes each. Each waiter also renews a heartbeat key with a TTL, and other waiters remove the IDs whose heartbeat has
// expired. All these keys are on the lease's shard, so that the lease depends on no other shard.
type waiter struct {
	lease    *Lease
	prefix   string // of the keys
	queueKey string
	id       uint64
	ttl      time.Duration

	lastHeartbeat time.Time       // when the heartbeat was last written; zero if never
	dead          map[uint64]bool // the waiters ahead that the last inspect found without a heartbeat
}

// queueState is what a waiter sees in one snapshot.
type queueState struct {
	at     txn.Timestamp
	held   bool
	queued bool
	ahead  int    // waiters from the first live one up to this one
	first  uint64 // the first live waiter, if ahead > 0
}

func (l *Lease) newWaiter() *waiter {
	w := &waiter{lease: l, prefix: l.name, ttl: min(max(l.options.Lasts, waiterTTLMin), waiterTTLMax)}
	if limit := txn.OIDBytesMax - suffixMax; len(l.name) > limit {
		sum := sha256.Sum256([]byte(l.name))
		w.prefix = l.name[:limit-len(sum)] + string(sum[:])
	}
	w.queueKey = w.key("queue", w.colocated("queue", 0))
	w.id = w.colocated("waiter", rand.Uint64())
	return w
}

func (w *waiter) key(kind string, n uint64) string {
	key, _ := keys.Append(w.prefix, nil, kind, n) // the prefix leaves space for the suffix
	return key
}

func (w *waiter) heartbeatKey(id uint64) string { return w.key("waiter", id) }

// colocated returns the first number from start on whose key is on the lease's shard, or start if it finds none.
func (w *waiter) colocated(kind string, start uint64) uint64 {
	c := w.lease.clerk
	shard := c.ShardOf(w.lease.name)
	for i := range uint64(placementTries) {
		if c.ShardOf(w.key(kind, start+i)) == shard {
			return start + i
		}
	}
	return start
}

// expectEmptyQueue lets a transaction commit only if the queue is empty. It costs no read.
func (w *waiter) expectEmptyQueue(_ context.Context, tx *clerk.Txn) error {
	return tx.Expect(w.queueKey, nil)
}

// dequeue removes the waiter from the queue, or returns ErrHeld if a live waiter is ahead of it.
func (w *waiter) dequeue(ctx context.Context, tx *clerk.Txn) error {
	ids, err := w.readQueue(ctx, tx)
	if err != nil {
		return err
	}
	if len(ids) > 0 && ids[0] != w.id {
		return ErrHeld
	}
	return w.remove(tx, ids)
}

// awaitHead joins the queue, and returns when the lease is free and no live waiter is ahead.
func (w *waiter) awaitHead(ctx context.Context) error {
	var last queueState
	var backoff time.Duration
	for {
		if err := w.refresh(ctx, last.queued); err != nil {
			return err
		}
		state, err := w.inspect(ctx)
		if err != nil || !state.held && state.ahead == 0 {
			return err
		}
		if backoff = min(2*backoff, pollMax); state.ahead != last.ahead || backoff == 0 {
			backoff = pollMin * time.Duration(1+state.ahead) // the queue has advanced; waiters near its head poll most often
		}
		last = state
		deleted := false
		if backoff < pollMax {
			err = env.Sleep(ctx, env.Machine(), backoff)
		} else {
			deleted, err = w.watch(ctx, state)
		}
		if err != nil || (deleted && state.ahead == 0) {
			return err
		}
	}
}

// refresh adds the waiter to the end of the queue unless it is queued, removes dead waiters, and renews the heartbeat when due.
func (w *waiter) refresh(ctx context.Context, queued bool) error {
	if queued && len(w.dead) == 0 && time.Since(w.lastHeartbeat) < w.ttl/renewals {
		return nil
	}
	w.lastHeartbeat = time.Now()
	return w.lease.clerk.Update(ctx, func(tx *clerk.Txn) error {
		if err := tx.PutFor(w.heartbeatKey(w.id), nil, w.ttl); err != nil || queued && len(w.dead) == 0 {
			return err
		}
		ids, err := w.readQueue(ctx, tx)
		if err != nil {
			return err
		}
		if !slices.Contains(ids, w.id) {
			ids = append(ids, w.id)
		}
		return w.writeQueue(tx, ids)
	})
}

// inspect reads the lease, the queue, and the heartbeats up to the first live waiter. The first call reads more of them, so that
// waiters which keep crashing behind live ones do not fill the queue.
func (w *waiter) inspect(ctx context.Context) (state queueState, err error) {
	batch := heartbeatBatchMin
	if w.dead == nil {
		batch = heartbeatBatchMax
	}
	w.dead = map[uint64]bool{}
	err = w.lease.clerk.View(ctx, func(s *clerk.Snapshot) error {
		objects, err := s.Objects(ctx, w.lease.name, w.queueKey)
		if err != nil {
			return err
		}
		key, held := objects[w.lease.name]
		if held && key.Expires == 0 {
			return ErrNotLease
		}
		state.at, state.held = s.Timestamp(), held
		ahead := decodeIDs(objects[w.queueKey].Value)
		if index := slices.Index(ahead, w.id); index >= 0 {
			state.queued, ahead = true, ahead[:index]
		}
		if ahead, err = w.skipDead(ctx, s, ahead, batch); len(ahead) > 0 {
			state.ahead, state.first = len(ahead), ahead[0]
		}
		return err
	})
	if errors.Is(err, clerk.ErrSnapshotTooOld) { // the shard was unreachable for minutes
		return w.inspect(ctx)
	}
	return state, err
}

// skipDead returns ids from the first live waiter on, and notes the dead ones that it sees.
func (w *waiter) skipDead(ctx context.Context, s *clerk.Snapshot, ids []uint64, size int) ([]uint64, error) {
	for ; len(ids) > 0; size = heartbeatBatchMax {
		batch := ids[:min(size, len(ids))]
		names := make([]string, len(batch))
		for i, id := range batch {
			names[i] = w.heartbeatKey(id)
		}
		heartbeats, err := s.GetMulti(ctx, names...)
		if err != nil {
			return nil, err
		}
		for i, id := range batch {
			if !heartbeats[i].Present {
				w.dead[id] = true
			}
		}
		if live := slices.IndexFunc(heartbeats, func(v clerk.Value) bool { return v.Present }); live >= 0 {
			return ids[live:], nil
		}
		ids = ids[len(batch):]
	}
	return nil, nil
}

// watch returns when the lease becomes free, the first waiter leaves, or the next heartbeat is due. In the first two
// cases, it reports that a key was deleted.
func (w *waiter) watch(ctx context.Context, state queueState) (deleted bool, _ error) {
	watching, cancel := context.WithDeadline(ctx, w.lastHeartbeat.Add(w.ttl/renewals))
	defer cancel()
	ranges := []clerk.Range{clerk.Key(w.lease.name)}
	if state.ahead > 0 {
		ranges = append(ranges, clerk.Key(w.heartbeatKey(state.first)))
	}
	for event, err := range w.lease.clerk.Watch(watching, state.at, clerk.WatchOptions{KeysOnly: true}, ranges...) {
		if err != nil && !errors.Is(err, clerk.ErrClosed) {
			<-watching.Done() // without the watch, the poll after each heartbeat remains, and reports errors that persist
		}
		if !event.Present {
			deleted = err == nil
			break
		}
	}
	return deleted, ctxerr.Cause(ctx)
}

// leave removes the waiter from the queue. If that fails, its heartbeat expires.
func (w *waiter) leave(ctx context.Context) {
	if w.lastHeartbeat.IsZero() {
		return
	}
	background, cancel := context.WithTimeout(context.WithoutCancel(ctx), w.ttl)
	go func() {
		defer cancel()
		_ = w.lease.clerk.Update(background, func(tx *clerk.Txn) error {
			ids, err := w.readQueue(background, tx)
			if err != nil {
				return err
			}
			return w.remove(tx, ids)
		})
	}()
	env.Pause(background, leaveWait)
}

// readQueue returns the ids in the queue, without those known to be dead.
func (w *waiter) readQueue(ctx context.Context, tx *clerk.Txn) ([]uint64, error) {
	values, err := tx.GetMulti(ctx, w.queueKey)
	if err != nil {
		return nil, err
	}
	return slices.DeleteFunc(decodeIDs(values[0].Bytes), func(id uint64) bool { return w.dead[id] }), nil
}

// remove writes the queue without this waiter, and deletes its heartbeat.
func (w *waiter) remove(tx *clerk.Txn, ids []uint64) error {
	ids = slices.DeleteFunc(ids, func(id uint64) bool { return id == w.id })
	return errors.Join(w.writeQueue(tx, ids), tx.Delete(w.heartbeatKey(w.id)))
}

func (w *waiter) writeQueue(tx *clerk.Txn, ids []uint64) error {
	if len(ids) == 0 {
		return tx.Delete(w.queueKey)
	}
	value := make([]byte, 0, 8*len(ids))
	for _, id := range ids {
		value = binary.BigEndian.AppendUint64(value, id)
	}
	return tx.Put(w.queueKey, value)
}

func decodeIDs(value []byte) (ids []uint64) {
	for ; len(value) >= 8; value = value[8:] {
		ids = append(ids, binary.BigEndian.Uint64(value))
	}
	return ids
}
