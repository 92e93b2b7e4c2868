package trace

import (
	"strings"
	"time"

	pb "github.com/viewline/viewline/proto/viewline/v1"
)

// longWait is the duration from which a wait is kept regardless of sampling, so that fast keys cannot hide it.
const longWait = 500 * time.Millisecond

// requestWait is a Wait whose key is not formatted yet. The zero value means that the request has not waited.
type requestWait struct {
	key     string
	took    time.Duration
	blocked bool
}

// WithWait wraps the function that sends a request's response, so that Respond reports its transaction's wait so far.
// The response itself has neither the key, nor the time of the earlier requests that returned "blocked".
func (p *Probe) WithWait(respond func(*pb.Response), key string, took time.Duration) func(*pb.Response) {
	if !p.Active() {
		return respond
	}
	key = strings.Clone(key) // it may point into a large request
	return func(response *pb.Response) {
		p.waits.Store(response, requestWait{key, took, response.GetBlocked()})
		defer p.waits.Delete(response)
		respond(response)
	}
}

// waitOf returns the wait of a response that is being sent.
func (p *Probe) waitOf(response *pb.Response) requestWait {
	stored, _ := p.waits.Load(response)
	wait, _ := stored.(requestWait)
	return wait
}

func (w requestWait) describe() *Wait {
	if w.took <= 0 {
		return nil
	}
	described := &Wait{Micros: w.took.Microseconds(), Blocked: w.blocked}
	if w.key != "" {
		described.Key = Key(w.key)
	}
	return described
}
