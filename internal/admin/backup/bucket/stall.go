package bucket

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"sync/atomic"
	"time"
)

const (
	// stallTimeout ends an attempt that transfers nothing. There is no limit on a transfer that makes progress.
	stallTimeout = 30 * time.Second
	// Progress of an upload is invisible while its bytes are in socket buffers, so an attempt also gets the time to
	// send up to bufferedBytesMax at uploadBytesPerSecond.
	bufferedBytesMax     = 4 << 20
	uploadBytesPerSecond = 70_000
)

var errStalled = fmt.Errorf("the transfer has made no progress for %v", stallTimeout)

// watchdog ends the context of an attempt that has stalled.
type watchdog struct {
	timer *time.Timer
	sent  atomic.Int64 // bytes of the request that has no response yet
}

type watchdogKey struct{}

// withWatchdog returns a context that ends with errStalled unless a watchedTransport keeps reporting progress.
func withWatchdog(ctx context.Context) (_ context.Context, stop func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	w := &watchdog{timer: time.AfterFunc(stallTimeout, func() { cancel(errStalled) })}
	return context.WithValue(ctx, watchdogKey{}, w), func() {
		w.timer.Stop()
		cancel(nil)
	}
}

func (w *watchdog) noteSent(bytes int) {
	buffered := min(w.sent.Add(int64(bytes)), bufferedBytesMax)
	w.timer.Reset(stallTimeout + time.Duration(buffered)*time.Second/uploadBytesPerSecond)
}

func (w *watchdog) noteReceived(int) {
	w.sent.Store(0)
	w.timer.Reset(stallTimeout)
}

// watchedTransport reports the progress of a request to the watchdog in its context.
type watchedTransport struct{ next http.RoundTripper }

// RoundTrip implements http.RoundTripper.
func (t watchedTransport) RoundTrip(request *http.Request) (*http.Response, error) {
	w, watched := request.Context().Value(watchdogKey{}).(*watchdog)
	if !watched {
		return t.next.RoundTrip(request)
	}
	if request.Body != nil && request.Body != http.NoBody {
		request = request.Clone(request.Context())
		request.Body = watchedBody{request.Body, w.noteSent}
	}
	response, err := t.next.RoundTrip(request)
	if err == nil {
		w.noteReceived(0)
		response.Body = watchedBody{response.Body, w.noteReceived}
	}
	return response, err
}

type watchedBody struct {
	io.ReadCloser
	note func(bytes int)
}

// Read implements io.Reader.
func (b watchedBody) Read(into []byte) (int, error) {
	n, err := b.ReadCloser.Read(into)
	if n > 0 {
		b.note(n)
	}
	return n, err
}
