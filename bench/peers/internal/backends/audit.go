package backends

import (
	"errors"
	"sync"
)

// errNoAudit means that the kernel cannot trace this process's fsyncs.
var errNoAudit = errors.New("backends: the kernel cannot trace fsyncs on this system")

// span is the time from the proposal of an operation to its acknowledgement, by the clock of monotonic.
type span struct {
	Began uint64 `json:"began"`
	Ended uint64 `json:"ended"`
}

// audit records when the process began fsyncs, as reported by the kernel, in ascending order.
type audit struct {
	mu    sync.Mutex
	began []uint64
}

// add records a time. Only one goroutine calls it.
func (a *audit) add(moment uint64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.began = append(a.began, moment)
}

// all returns the times so far; none without an audit.
func (a *audit) all() []uint64 {
	if a == nil {
		return nil
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.began[:len(a.began):len(a.began)]
}
