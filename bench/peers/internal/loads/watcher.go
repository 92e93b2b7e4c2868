package loads

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/measure/benchload"
)

// quietMin is the shortest pause before a put whose event is timed. Pauses are random and up to twice as long, so that
// the puts do not align with a store's timers.
const quietMin = 20 * time.Millisecond

// Watch follows a range until it fails or ctx ends. It calls ready once, as soon as the store has accepted the watch,
// and changed with each new value.
type Watch func(ctx context.Context, within clerk.Range, ready func(), changed func(value []byte)) error

// WatchOn returns the Watch of a clerk.
func WatchOn(c *clerk.Clerk) Watch {
	return func(ctx context.Context, within clerk.Range, ready func(), changed func([]byte)) error {
		isReady := false
		for event, err := range c.Watch(ctx, 0, clerk.WatchOptions{Marks: true}, within) {
			if err != nil {
				return err
			}
			if !isReady {
				isReady = true
				ready()
			}
			if event.OID != "" {
				changed(event.Bytes)
			}
		}
		return nil
	}
}

// watcher runs a Watch in the background. It holds one event for timePut, and discards further ones.
type watcher struct {
	cancel       context.CancelFunc
	ready, ended chan struct{}
	arrivals     chan arrival
	err          error // set before ended is closed
}

type arrival struct {
	at    time.Time
	value []byte
}

// startWatcher starts a watch, which runs until close.
func startWatcher(watch Watch, within clerk.Range) *watcher {
	ctx, cancel := context.WithCancel(context.Background())
	w := &watcher{
		cancel: cancel, ready: make(chan struct{}), ended: make(chan struct{}), arrivals: make(chan arrival, 1),
	}
	go func() {
		defer close(w.ended)
		err := watch(ctx, within, func() { close(w.ready) }, func(value []byte) {
			select {
			case w.arrivals <- arrival{time.Now(), value}:
			default:
			}
		})
		w.err = fmt.Errorf("the watch of %q has ended: %w", within.From, err)
	}()
	return w
}

// check waits until the store has accepted the watch, and fails if the watch has ended.
func (w *watcher) check(ctx context.Context) error {
	select {
	case <-w.ready:
	case <-w.ended:
	case <-ctx.Done():
		return fmt.Errorf("starting a watch: %w", ctx.Err())
	}
	select {
	case <-w.ended:
		return w.err
	default:
		return nil
	}
}

// timePut lets the store become quiet, and returns the time from the start of put to its event, which may arrive before
// put returns. Nothing else may write to the watched range.
func (w *watcher) timePut(ctx context.Context, random *rand.Rand, put func(value []byte) error) (time.Duration, error) {
	value := benchload.Value(random, benchload.ValueBytes)
	if err := pause(ctx, random, quietMin); err != nil {
		return 0, err
	}
	began := time.Now()
	if err := put(value); err != nil {
		return 0, err
	}
	select {
	case event := <-w.arrivals:
		if !bytes.Equal(event.value, value) {
			return 0, fmt.Errorf("a put of %.8x was followed by an event with %.8x", value, event.value)
		}
		return event.at.Sub(began), nil
	case <-w.ended:
		return 0, w.err
	case <-ctx.Done():
		return 0, fmt.Errorf("waiting for the event of a put: %w", ctx.Err())
	}
}

// close ends the watch.
func (w *watcher) close() {
	w.cancel()
	<-w.ended
}

// pause waits for a random time from least to twice that.
func pause(ctx context.Context, random *rand.Rand, least time.Duration) error {
	select {
	case <-time.After(least + time.Duration(random.Float64()*float64(least))):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}
