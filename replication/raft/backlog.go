package raft

import (
	"context"
	"slices"
	"time"

	"github.com/viewline/viewline/internal/base/env"
)

// backlogPoll is how often a follower that waits for its state machine checks the progress.
const backlogPoll = time.Millisecond

// backlog slows a follower down to the speed of its state machine. The library queues up to 128 batches of committed
// entries for that, whatever their size. A backlog belongs to the goroutine that handles requests.
type backlog struct {
	bytesMax int // 0: no limit
	// waitMax limits the delay of one request, so that the leader does not time out and votes are still answered.
	waitMax time.Duration
	// progress returns the last index that the state machine has applied, and the last one that is queued for it.
	progress func() (applied, queued uint64)

	accepted []acceptedEntries // ascending
}

// acceptedEntries are the entries of one request.
type acceptedEntries struct {
	last  uint64
	bytes int
}

func (r *Replica) newBacklog() backlog {
	return backlog{
		bytesMax: r.options.BacklogBytesMax, waitMax: r.options.RequestTimeout / time.Duration(r.options.InFlightMax),
		progress: func() (applied, queued uint64) { return r.machine.applied.Load(), r.rpc.appliedIndex() },
	}
}

// admit waits until there is room for the entries from first to last, and records them.
func (b *backlog) admit(ctx context.Context, first, last uint64, bytes int) {
	if b.bytesMax == 0 {
		return
	}
	b.accepted = slices.DeleteFunc(b.accepted, func(e acceptedEntries) bool { return e.last >= first }) // replaced
	for began := time.Now(); b.isFull() && time.Since(began) < b.waitMax; {
		if !env.Pause(ctx, backlogPoll) {
			return
		}
	}
	b.accepted = append(b.accepted, acceptedEntries{last, bytes})
}

// isFull forgets the applied entries, and reports whether the queued ones have reached the limit. Entries that are not
// committed yet do not count, because only a later request can commit them.
func (b *backlog) isFull() bool {
	applied, queued := b.progress()
	b.accepted = slices.DeleteFunc(b.accepted, func(e acceptedEntries) bool { return e.last <= applied })
	bytes := 0
	for _, e := range b.accepted {
		if e.last <= queued {
			bytes += e.bytes
		}
	}
	return bytes >= b.bytesMax
}
