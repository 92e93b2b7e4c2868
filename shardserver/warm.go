package shardserver

import (
	"context"

	"github.com/viewline/viewline/internal/base/env"
	"github.com/viewline/viewline/internal/parts/rows"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
	"github.com/viewline/viewline/txn/history"
)

// A step of a spilled shard reads the disk synchronously, which delays all other requests. So a request first reads
// what it will need into the store's caches, outside the event loop. This warming only hides latency: no result depends
// on it, and its errors recur in the step.

const (
	// warmReadersMax limits the concurrent reads of one replica, and warmQueueMax the requests that wait for them.
	warmReadersMax = 64
	warmQueueMax   = 1 << 14
	// warmBytesMax ends the warming of a request whose values would evict each other from the cache.
	warmBytesMax = defaultReplyBytesMax
	// applyReadersMax limits the concurrent reads for one call of Apply.
	applyReadersMax = 8
	// newestVersion is the timestamp of a read of the newest version.
	newestVersion = ^txn.Timestamp(0)
)

// warmer is a pool of readers. They are started on demand and then kept, because reads need large stacks.
type warmer struct {
	ctx     context.Context // ends when the server closes
	cancel  context.CancelFunc
	running env.Group

	// The remaining fields belong to the event loop.

	queue            chan *warming // nil until it is needed
	readers, pending int
}

// warming lists what a request will read from a store.
type warming struct {
	store rows.Store
	keys  []string      // of rows
	scan  *history.Scan // the first page counts
	call  *call
	work  handler
}

// addCold adds a key to w if a read at ts would wait for the disk.
func (s *Server) addCold(w *warming, oid string, ts txn.Timestamp) {
	if s.state.IsCold(oid, ts) {
		if key := rows.Data.Key(oid); !w.store.Cached(key) {
			w.keys = append(w.keys, key)
		}
	}
}

// addColdKeysOf adds the keys that validating and applying a transaction read. Its ranges were scanned just before.
func (s *Server) addColdKeysOf(w *warming, t *txn.Transaction, allWrites bool) {
	for i := range t.Reads {
		s.addCold(w, t.Reads[i].OID, t.TS)
	}
	for i := range t.Conditions {
		s.addCold(w, t.Conditions[i].OID, t.TS)
	}
	for i := range t.Writes {
		if allWrites || t.Writes[i].Kind != txn.Put {
			s.addCold(w, t.Writes[i].OID, t.TS)
		}
	}
}

// coldReads returns what a request will read from the disk.
func (s *Server) coldReads(work handler) warming {
	w := warming{store: s.disk.store}
	switch work := work.(type) {
	case reader:
		target := work.target()
		if !target.isAnywhere && s.term == nil {
			break
		}
		w.scan = target.scan
		for _, oid := range target.oids {
			s.addCold(&w, oid, minNonZero(target.at, newestVersion))
		}
	case *lockCall:
		for _, oid := range work.reads {
			s.addCold(&w, oid, newestVersion)
		}
	case *prepareCall:
		if s.term != nil { // on a full disk, admission compares the sizes of the old and new values
			s.addColdKeysOf(&w, work.txn, s.disk.space.comparesSizes())
		}
	case *moveCall:
		w.scan = work.nextPage()
	case *sampleCall:
		w.scan = work.page
	}
	return w
}

// beginWarm begins a request once the rows that it needs are cached.
func (s *Server) beginWarm(c *call, work handler) {
	cold, pool := s.coldReads(work), &s.warmer
	switch {
	case len(cold.keys) == 0 && cold.scan == nil || s.loop.Replicator() == nil:
		work.begin()
		return
	case pool.pending == warmQueueMax:
		c.failf(pb.Code_CODE_OVERLOADED, "%d requests wait for the disk", pool.pending)
		return
	case pool.queue == nil:
		pool.queue = make(chan *warming, warmQueueMax)
	}
	pool.queue <- &warming{store: cold.store, keys: cold.keys, scan: cold.scan, call: c, work: work}
	pool.pending++
	if pool.readers < min(pool.pending, warmReadersMax) {
		pool.readers++
		pool.running.Go(s.options.Env, s.warmRequests)
	}
}

// warmRequests is a reader of the pool. It ends when the queue is closed and empty.
func (s *Server) warmRequests() {
	for {
		w, ok := env.Receive(context.Background(), s.options.Env, s.warmer.queue)
		if !ok {
			return
		}
		if deadline := w.call.deadline; deadline.IsZero() || s.options.Env.Now().Before(deadline) {
			w.read()
		}
		s.loop.Step(func() {
			s.warmer.pending--
			if err := w.call.checkDeadline(); err != nil {
				w.call.fail(err)
				return
			}
			w.work.begin()
		})
	}
}

func (w *warming) read() {
	total := 0
	for _, key := range w.keys {
		value, err := w.store.Get(key)
		total += len(value)
		if err != nil || total > warmBytesMax {
			return
		}
	}
	if w.scan == nil {
		return
	}
	cursor := rows.Data.Iterate(w.store, w.scan.Range, w.scan.Reverse)
	defer func() { _ = cursor.Close() }()
	for found, steps, bytes := 0, 0, 0; steps < rows.PageStepsMax && bytes <= w.scan.Bytes; found++ {
		key, value := cursor.Next()
		if key == "" || w.scan.Limit > 0 && found == w.scan.Limit {
			return
		}
		steps += rows.Steps(value)
		if !w.scan.NamesOnly {
			bytes += len(value)
		}
	}
}

// warmOperations reads the keys of atomic operations before they are applied. At the primary, admission has done so.
func (s *Server) warmOperations(operations []history.Operation) {
	var cold warming
	s.loop.Step(func() {
		cold.store = s.disk.store
		for _, operation := range operations {
			switch o := operation.(type) {
			case history.PrepareTxn:
				s.addColdKeysOf(&cold, o.Txn, false)
			case history.CommitOnePhase:
				s.addColdKeysOf(&cold, o.Txn, false)
			}
		}
	})
	var readers env.Group
	for n := min(len(cold.keys), applyReadersMax); n > 1; n-- {
		share := warming{store: cold.store, keys: cold.keys[:len(cold.keys)/n]}
		cold.keys = cold.keys[len(share.keys):]
		readers.Go(s.options.Env, share.read)
	}
	cold.read()
	readers.Wait(s.options.Env)
}

// close lets the readers finish the queue.
func (w *warmer) close() {
	w.cancel()
	if w.queue != nil {
		close(w.queue)
	}
}
