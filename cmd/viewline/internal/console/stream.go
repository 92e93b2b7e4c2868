package console

import (
	"context"
	"encoding/json"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/viewline/viewline/cmd/viewline/internal/console/live"
	"github.com/viewline/viewline/internal/parts/trace"
)

// faultsMax is the number of the demo's faults that a new stream receives.
const faultsMax = 256

// Stream passes the lines of one client's event stream to emit, never concurrently. It returns at the stream's end, when
// ctx ends, or when emit fails. It may omit heartbeats unless the client wants them.
type Stream func(ctx context.Context, heartbeats bool, emit emitFunc) error

// emitFunc sends lines to the client, and waits until they are written.
type emitFunc = func(lines ...any) error

// Replay returns the stream of a recording.
func Replay(events []trace.Event) Stream {
	return func(_ context.Context, _ bool, emit emitFunc) error { return emit(linesOf(events)...) }
}

func linesOf(events []trace.Event) []any {
	lines := make([]any, len(events))
	for i := range events {
		lines[i] = &events[i]
	}
	return lines
}

// summaryLine is a live.Update without its events.
type summaryLine struct {
	Kind string `json:"kind"`
	live.Update
}

// Live returns the stream of a running cluster.
func Live(source *live.Source) Stream {
	return func(ctx context.Context, heartbeats bool, emit emitFunc) error {
		for update, err := range source.Subscribe(ctx, trace.Filter{Heartbeats: heartbeats}) {
			if err != nil {
				return err
			}
			lines := linesOf(update.Events)
			update.Events = nil
			if update.Summary != nil || update.Dropped > 0 {
				lines = slices.Insert(lines, 0, any(summaryLine{"summary", update}))
			}
			if err := emit(lines...); err != nil {
				return err
			}
		}
		return nil
	}
}

func (s Stream) serve(w http.ResponseWriter, r *http.Request) error {
	w.Header().Set("Content-Type", "application/jsonl")
	control, encoder := http.NewResponseController(w), json.NewEncoder(w)
	_ = control.Flush() // a failure shows at the first line
	emit := func(lines ...any) error {
		for _, line := range lines {
			_ = control.SetWriteDeadline(time.Now().Add(transferTimeout)) // a client that stops reading loses its stream
			if err := encoder.Encode(line); err != nil {
				return err
			}
		}
		return control.Flush()
	}
	if err := s(r.Context(), r.URL.Query().Has("heartbeats"), emit); err != nil && r.Context().Err() == nil {
		_ = emit(map[string]string{"kind": "error", "error": err.Error()})
	}
	return nil
}

// faultLog holds the latest faults of the demo, which no node reports.
type faultLog struct {
	mu      sync.Mutex
	events  []trace.Event
	total   int           // of the events ever added
	changed chan struct{} // closed by the next add
}

func newFaultLog() *faultLog { return &faultLog{changed: make(chan struct{})} }

func (l *faultLog) add(event trace.Event) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.events = append(l.events[max(0, len(l.events)+1-faultsMax):], event)
	l.total++
	close(l.changed)
	l.changed = make(chan struct{})
}

// follow emits the events so far, and then the new ones, until ctx ends or emit fails.
func (l *faultLog) follow(ctx context.Context, emit emitFunc) {
	for sent := 0; ; {
		l.mu.Lock()
		events, changed := l.events[max(0, len(l.events)-(l.total-sent)):], l.changed
		sent = l.total
		l.mu.Unlock()
		if emit(linesOf(events)...) != nil {
			return
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return
		}
	}
}

// mergeInto returns a stream that also has the log's events.
func (l *faultLog) mergeInto(stream Stream) Stream {
	return func(ctx context.Context, heartbeats bool, emit emitFunc) error {
		var mu sync.Mutex
		exclusive := func(lines ...any) error {
			mu.Lock()
			defer mu.Unlock()
			return emit(lines...)
		}
		var follower sync.WaitGroup
		defer follower.Wait()
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		follower.Go(func() { l.follow(ctx, exclusive) })
		return stream(ctx, heartbeats, exclusive)
	}
}
