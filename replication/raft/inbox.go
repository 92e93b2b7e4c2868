package raft

import (
	"context"
	"sync"

	"github.com/viewline/viewline/internal/base/env"
	pb "github.com/viewline/viewline/proto/viewline/v1"
)

// incoming is a request from another replica.
type incoming struct {
	from    peer
	message *pb.RaftMessage
	bytes   int
}

// inbox is a bounded queue of requests with one reader.
type inbox struct {
	max, bytesMax int
	wake          chan struct{} // signaled when the queue is not empty

	mu      sync.Mutex // guards the fields below
	waiting []incoming
	bytes   int
}

func newInbox(maximum, bytesMax int) *inbox {
	return &inbox{max: maximum, bytesMax: bytesMax, wake: make(chan struct{}, 1)}
}

// put adds a request. It returns false if the inbox is full. The size of the request does not matter for that, or small
// requests could keep a large one out.
func (i *inbox) put(in incoming) bool {
	i.mu.Lock()
	defer i.mu.Unlock()
	if len(i.waiting) >= i.max || i.bytes >= i.bytesMax {
		return false
	}
	i.waiting = append(i.waiting, in)
	i.bytes += in.bytes
	env.Notify(i.wake)
	return true
}

// load returns the number and total size of the queued requests.
func (i *inbox) load() (calls, bytes uint64) {
	i.mu.Lock()
	defer i.mu.Unlock()
	return uint64(len(i.waiting)), uint64(i.bytes)
}

// take waits for the oldest request. It returns false if ctx is done.
func (i *inbox) take(ctx context.Context) (incoming, bool) {
	for {
		if in, ok := i.pop(); ok {
			return in, ctx.Err() == nil
		}
		select {
		case <-i.wake:
		case <-ctx.Done():
			return incoming{}, false
		}
	}
}

func (i *inbox) pop() (incoming, bool) {
	i.mu.Lock()
	defer i.mu.Unlock()
	if len(i.waiting) == 0 {
		return incoming{}, false
	}
	in := i.waiting[0]
	i.waiting[0] = incoming{}
	if i.waiting = i.waiting[1:]; len(i.waiting) == 0 {
		i.waiting = nil
	}
	i.bytes -= in.bytes
	return in, true
}
