package backends

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"

	"github.com/viewline/viewline/replication"
)

const (
	// latencyMax is the longest latency that is distinguished, in microseconds.
	latencyMax = int64(time.Minute / time.Microsecond)
	// talliesMax bounds the tallies: few enough to sum quickly, and enough to avoid lock contention.
	talliesMax = 16
	// retryBackoff is how long a proposer waits after a failure, unless its replica's role changes first.
	retryBackoff = 5 * time.Millisecond
)

// loadRequest describes the proposers of one process.
type loadRequest struct {
	// First is the number of the first proposer; all proposers of a run have different numbers.
	First      uint32 `json:"first"`
	Proposers  int    `json:"proposers"`
	ValueBytes int    `json:"value_bytes"`
	Registers  int    `json:"registers"`
	// Operations is the number of operations per proposer; 0: until the load is stopped.
	Operations int `json:"operations"`
	// Spans records when each operation was proposed and acknowledged.
	Spans bool `json:"spans"`
	// Pause is how long a proposer waits after each operation.
	Pause time.Duration `json:"pause_ns"`
}

// tally counts the outcomes of several proposers.
type tally struct {
	mu                             sync.Mutex
	acknowledged, unknown, refused uint64
	latency                        *hdrhistogram.Histogram // of the lap, in microseconds
	spans                          []span
	failure                        error // the first rejection or unknown outcome
}

// load is the proposers of one process. They propose while its replica is the primary.
type load struct {
	request loadRequest
	replica Subject
	leads   *leadership
	// committed is called for the first operation that is acknowledged in a view.
	committed func(view replication.ViewNumber)
	announced atomic.Uint64
	tallies   []*tally
	lapBegan  time.Time
	cancel    context.CancelFunc
	running   sync.WaitGroup
}

func startLoad(request loadRequest, replica Subject, leads *leadership, committed func(replication.ViewNumber)) *load {
	ctx, cancel := context.WithCancel(context.Background())
	l := &load{request: request, replica: replica, leads: leads, committed: committed, cancel: cancel, lapBegan: time.Now()}
	for range min(request.Proposers, talliesMax) {
		l.tallies = append(l.tallies, &tally{latency: newHistogram()})
	}
	for i := range request.Proposers {
		l.running.Go(func() { l.propose(ctx, request.First+uint32(i), l.tallies[i%len(l.tallies)]) })
	}
	return l
}

func newHistogram() *hdrhistogram.Histogram { return hdrhistogram.New(1, latencyMax, 3) }

// propose is the loop of one proposer.
func (l *load) propose(ctx context.Context, self uint32, tally *tally) {
	results := make(chan replication.Result, 1)
	done := func(result replication.Result) { results <- result }
	random := rand.New(rand.NewPCG(uint64(self), 1))
	value := make([]byte, l.request.ValueBytes)
	for n := 0; l.request.Operations == 0 || n < l.request.Operations; n++ {
		view, leading := l.leads.await(ctx)
		if !leading {
			return
		}
		operation := encodeOperation(uint32(random.IntN(l.request.Registers)), self, uint64(n+1), value)
		var proposed uint64
		if l.request.Spans {
			proposed = monotonic()
		}
		began := time.Now()
		l.replica.Submit(view, operation, done)
		result := <-results
		tally.count(result.Err, time.Since(began), proposed)
		if result.Err != nil {
			l.backOff(ctx)
		} else if l.announced.Load() != uint64(view) && l.announced.Swap(uint64(view)) != uint64(view) {
			l.committed(view)
		}
		time.Sleep(l.request.Pause)
	}
}

// backOff waits for retryBackoff, or until the replica's role changes.
func (l *load) backOff(ctx context.Context) {
	_, changed := l.leads.now()
	select {
	case <-changed:
	case <-time.After(retryBackoff):
	case <-ctx.Done():
	}
}

// count counts an outcome. It records the operation's span if the time of the proposal is given.
func (t *tally) count(err error, took time.Duration, proposed uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	switch {
	case err == nil:
		t.acknowledged++
		_ = t.latency.RecordValue(min(max(took.Microseconds(), 1), latencyMax)) // the value is within the bounds
		if proposed > 0 {
			t.spans = append(t.spans, span{Began: proposed, Ended: monotonic()})
		}
		return
	case errors.Is(err, replication.ErrOutcomeUnknown):
		t.unknown++
	default:
		t.refused++
	}
	if t.failure == nil {
		t.failure = err
	}
}

// stop stops the proposers, and waits for their operations in flight.
func (l *load) stop() {
	l.cancel()
	l.running.Wait()
}

// Outcomes counts the operations that a process has proposed.
type Outcomes struct {
	Acknowledged uint64 `json:"acknowledged"`
	Unknown      uint64 `json:"unknown"`
	Refused      uint64 `json:"refused"`
	// Failure is the error of the first operation that was not acknowledged.
	Failure string `json:"failure,omitempty"`
}

func (l *load) outcomes() (o Outcomes) {
	for _, tally := range l.tallies {
		tally.mu.Lock()
		o.Acknowledged += tally.acknowledged
		o.Unknown += tally.unknown
		o.Refused += tally.refused
		if o.Failure == "" && tally.failure != nil {
			o.Failure = tally.failure.Error()
		}
		tally.mu.Unlock()
	}
	return o
}

// Lap counts what one process has acknowledged since the previous lap.
type Lap struct {
	Acknowledged uint64        `json:"acknowledged"`
	Seconds      float64       `json:"seconds"`
	P50          time.Duration `json:"p50_ns"`
	P99          time.Duration `json:"p99_ns"`
	P999         time.Duration `json:"p999_ns"`
	Max          time.Duration `json:"max_ns"`
}

// lap ends a lap and begins the next one.
func (l *load) lap() Lap {
	total := newHistogram()
	for _, tally := range l.tallies {
		tally.mu.Lock()
		total.Merge(tally.latency)
		tally.latency.Reset()
		tally.mu.Unlock()
	}
	now := time.Now()
	elapsed := now.Sub(l.lapBegan)
	l.lapBegan = now
	micros := func(value int64) time.Duration { return time.Duration(value) * time.Microsecond }
	return Lap{
		Acknowledged: uint64(total.TotalCount()), Seconds: elapsed.Seconds(), Max: micros(total.Max()),
		P50: micros(total.ValueAtQuantile(50)), P99: micros(total.ValueAtQuantile(99)), P999: micros(total.ValueAtQuantile(99.9)),
	}
}

// spans returns the spans of all operations.
func (l *load) spans() (all []span) {
	for _, tally := range l.tallies {
		tally.mu.Lock()
		all = append(all, tally.spans...)
		tally.mu.Unlock()
	}
	return all
}

// leadership tracks a replica's latest role event.
type leadership struct {
	mu      sync.Mutex
	event   replication.Event
	changed chan struct{} // closed with the next event
}

func newLeadership() *leadership { return &leadership{changed: make(chan struct{})} }

// follow reads the events until the channel is closed.
func (l *leadership) follow(events <-chan replication.Event) {
	for event := range events {
		l.mu.Lock()
		l.event = event
		close(l.changed)
		l.changed = make(chan struct{})
		l.mu.Unlock()
	}
}

func (l *leadership) now() (event replication.Event, changed <-chan struct{}) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.event, l.changed
}

// await waits until this replica is the primary, and returns the view. It returns false when ctx is done.
func (l *leadership) await(ctx context.Context) (replication.ViewNumber, bool) {
	for ctx.Err() == nil {
		event, changed := l.now()
		if event.Leading {
			return event.View, true
		}
		select {
		case <-changed:
		case <-ctx.Done():
		}
	}
	return 0, false
}
