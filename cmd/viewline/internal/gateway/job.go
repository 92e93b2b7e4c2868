package gateway

import (
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"maps"
	"net/http"
	"sync"
	"time"
)

// A queue may be longer than a request can wait, and a transaction keeps its place only while its Update is open. So
// the work of a request with a clientCall may outlast the request, as a job. The response is then codePending, and the
// client's next copy of the request waits for the same job. This way a client still notices a hung gateway, and needs
// nothing of a proxy but ordinary requests.

// jobsMax limits the jobs that wait for their next request. Beyond it, a job ends with its request.
const jobsMax = connectionsMax

// work is the part of a request that waits for the cluster. It must use the call that it is given.
type work func(context.Context, *call) (result any, err error)

// job is work in progress. One request at a time owns it; in between, the jobTable does.
type job struct {
	key   jobKey
	needs footprint
	// worker holds the job's resources. It, result and err belong to the job's goroutine until done ends.
	worker *call
	result any
	err    error
	done   context.Context
	cancel context.CancelCauseFunc
	idle   *time.Timer
}

// jobKey is equal for the copies of a request in one call, with the same credentials.
type jobKey struct {
	entry *poolEntry
	sum   [sha256.Size]byte
}

// await returns the result of the request's work, or codePending.
func (c *call) await(body []byte, needs footprint, run work) (any, error) {
	ctx, cancel := c.withTimeout()
	defer cancel()
	if c.client == nil {
		return run(ctx, c)
	}
	limit := min(c.timeout, c.options.Timeout, cmp.Or(c.client.poll, c.timeout))
	f := newFingerprint()
	identity := []any{c.client.id, c.r.URL.Path, c.r.Header[idempotencyHeader], c.r.Header[turnHeader]}
	f.addItem(fmt.Sprintf("%q", identity), body, true)
	key := jobKey{c.entry, f.sum()}
	j := c.jobs.take(key)
	if j == nil && limit == c.timeout {
		return run(ctx, c)
	}
	if j == nil {
		j = c.startJob(key, needs, run)
	}
	ctx, cancel = context.WithTimeout(ctx, limit)
	defer cancel()
	defer context.AfterFunc(j.done, cancel)()
	if limit < c.timeout && sleep(ctx, limit/2) && c.reaches(ctx, j.needs) && c.jobs.park(j) {
		return nil, errorf(codePending, "the request is still waiting; send it again to keep its place")
	}
	<-ctx.Done()
	j.cancel(fmt.Errorf("no result within %v", limit))
	return c.collect(j)
}

// sleep reports whether a duration has passed before the context ended.
func sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-ctx.Done():
		return false
	case <-time.After(d):
		return true
	}
}

// startJob runs work for as long as the client's call may wait.
func (c *call) startJob(key jobKey, needs footprint, run work) *job {
	ctx, cancel := context.WithCancelCause(c.client.withAge(context.Background()))
	worker := *c
	worker.w, worker.header, worker.r = nil, http.Header{}, c.r.Clone(ctx)
	c.reserved = 0 // the body is the worker's
	c.clerks.retain(c.entry)
	done, finish := context.WithCancel(context.Background())
	j := &job{key: key, needs: needs, worker: &worker, done: done, cancel: cancel}
	go func() {
		defer finish()
		limited, release := context.WithTimeout(ctx, worker.timeout)
		defer release()
		j.result, j.err = run(limited, &worker)
	}()
	return j
}

// collect waits for a job to end, and takes over its result and its resources.
func (c *call) collect(j *job) (any, error) {
	<-j.done.Done()
	c.clerks.release(j.worker.entry)
	c.turn, c.retained, c.reserved = j.worker.turn, j.worker.retained, c.reserved+j.worker.reserved
	maps.Copy(c.header, j.worker.header)
	return j.result, j.err
}

// discard ends a job, if it is not nil.
func (j *job) discard() {
	if j == nil {
		return
	}
	j.cancel(nil)
	<-j.done.Done()
	j.worker.clerks.release(j.worker.entry)
	j.worker.finish()
}

// jobTable holds the jobs that are waiting for a request.
type jobTable struct {
	mu     sync.Mutex
	parked map[jobKey]*job // nil once it is closed
}

// park keeps a job for its next request. If it reports false, the caller still owns the job.
func (table *jobTable) park(j *job) bool {
	table.mu.Lock()
	defer table.mu.Unlock()
	if table.parked == nil || len(table.parked) >= jobsMax || table.parked[j.key] != nil {
		return false
	}
	table.parked[j.key] = j
	j.idle = time.AfterFunc(turnIdleTimeout, func() { table.take(j.key).discard() })
	return true
}

// take returns a parked job that the caller must park, collect or discard, or nil.
func (table *jobTable) take(key jobKey) *job {
	table.mu.Lock()
	defer table.mu.Unlock()
	j := table.parked[key]
	if j != nil {
		delete(table.parked, key)
		j.idle.Stop()
	}
	return j
}

// close ends the parked jobs. The others end with their requests.
func (table *jobTable) close() {
	table.mu.Lock()
	parked := table.parked
	table.parked = nil
	table.mu.Unlock()
	for _, j := range parked {
		j.idle.Stop()
		j.cancel(nil)
	}
	for _, j := range parked {
		j.discard()
	}
}
