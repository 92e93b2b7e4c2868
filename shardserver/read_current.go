package shardserver

import (
	"context"

	"github.com/viewline/viewline/txn"
)

// currentBatch gets one timestamp for some snapshot reads that have arrived without one.
//
// The coordinator needs a round to confirm a timestamp, and the shard needs a barrier that begins after it was issued.
// If the coordinator's primary is in this process, the two overlap: the barrier begins with a provisional timestamp.
// The reads use that if the confirmed one is within the same high-water mark, because no later coordinator can then
// have issued a timestamp before they arrived.
type currentBatch struct {
	timestamps *timestamps
	reads      []*snapshotRead
	// fetched is the confirmed timestamp, or 0 after an error.
	fetched, provisional, mark txn.Timestamp
	isFetched, awaitsBarrier   bool
}

// assignRead fetches the timestamp of a snapshot read, unless too many reads wait for one.
func (t *timestamps) assignRead(r *snapshotRead) {
	if len(t.reads.queue) >= t.server.options.waitsMax {
		r.resumeCurrent(0)
		return
	}
	t.reads.add(r)
}

func (t *timestamps) assignReads(reads []*snapshotRead) {
	s := t.server
	b := &currentBatch{timestamps: t, reads: reads}
	s.loop.Call(readTimestampTimeout, func(ctx context.Context) func() {
		ts, err := s.options.Router.Timestamp(ctx)
		return func() {
			if err == nil {
				b.fetched = ts
			}
			b.isFetched = true
			b.finish()
		}
	})
	if s.options.LocalCoordinator == nil || t.awaitsProvisional {
		return
	}
	local := s.options.LocalCoordinator()
	if local == nil {
		return
	}
	t.awaitsProvisional = true
	s.loop.Call(readTimestampTimeout, func(context.Context) func() {
		ts, mark := local.Provisional()
		return func() {
			t.awaitsProvisional = false
			b.beginBarrier(ts, mark)
		}
	})
}

// beginBarrier confirms the snapshot at a provisional timestamp, unless that comes too late.
func (b *currentBatch) beginBarrier(ts, mark txn.Timestamp) {
	s := b.timestamps.server
	term := s.servingTerm()
	if ts == 0 || term == nil || b.isFetched {
		return
	}
	b.awaitsBarrier = true
	s.loop.ReadBarrier(term.view, func(err error) {
		if err == nil { // rule: ProvisionalBarrier (true)
			term.offered = max(term.offered, ts)
			b.provisional = ts
			b.mark = mark
		}
		b.awaitsBarrier = false
		b.finish()
	})
}

func (b *currentBatch) finish() {
	if !b.isFetched || b.awaitsBarrier {
		return
	}
	ts := b.fetched
	if ts != 0 && ts <= b.mark { // rule: ProvisionalIsConfirmed
		ts = b.provisional
	}
	for _, r := range b.reads {
		r.resumeCurrent(ts)
	}
	b.timestamps.reads.done()
}
