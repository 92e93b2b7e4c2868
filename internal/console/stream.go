package console

import (
	"context"
	"encoding/json"
	"net/http"
	"sync"
	"time"

	"github.com/viewline/viewline/internal/trace"
)

// faultsMax is the number of the demo's faults that a new stream receives.
const faultsMax = 256

// Stream calls emit for each line of one client's event stream, never concurrently. It returns at the stream's end, when
// ctx ends, or when emit fails.
type Stream func(ctx context.Context, emit func(line any) error) error

// Replay returns the stream of a recording.
func Replay(events []trace.Event) Stream {
	return func(_ context.Context, emit func(any) error) error {
		for i := range events {
			if err := emit(&events[i]); err != nil {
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
	emit := func(line any) error {
		_ = control.SetWriteDeadline(time.Now().Add(transferTimeout)) // a client that stops reading loses its stream
		if err := encoder.Encode(line); err != nil {
			return err
		}
		return control.Flush()
	}
	if err := s(r.Context(), emit); err != nil && r.Context().Err() == nil {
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
func (l *faultLog) follow(ctx context.Context, emit func(any) error) {
	for sent := 0; ; {
		l.mu.Lock()
		events, changed := l.events[max(0, len(l.events)-(l.total-sent)):], l.changed
		sent = l.total
		l.mu.Unlock()
		if Replay(events)(ctx, emit) != nil {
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
	return func(ctx context.Context, emit func(any) error) error {
		var mu sync.Mutex
		exclusive := func(line any) error {
			mu.Lock()
			defer mu.Unlock()
			return emit(line)
		}
		var follower sync.WaitGroup
		defer follower.Wait()
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		follower.Go(func() { l.follow(ctx, exclusive) })
		return stream(ctx, exclusive)
	}
}
