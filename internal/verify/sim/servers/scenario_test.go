package servers_test

import (
	"bytes"
	"context"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/testing/search"
	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/replication"
)

// forEachBackend runs a test in virtual time on VR and on Raft. The test configures the world and starts it.
func forEachBackend(t *testing.T, seed uint64, shards int, test func(*testing.T, *world)) {
	onBackend(t, "vr", seed, shards, test)
	onBackend(t, "raft", seed, shards, test)
}

// withRaftInFull is like forEachBackend, but leaves Raft to the full size.
func withRaftInFull(t *testing.T, shards int, test func(*testing.T, *world)) {
	onBackend(t, "vr", 1, shards, test)
	onBackend(t, "raft", 1, shards, func(t *testing.T, w *world) {
		testutil.SkipUnlessFull(t)
		test(t, w)
	})
}

func onBackend(t *testing.T, backend string, seed uint64, shards int, test func(*testing.T, *world)) {
	testutil.RunVirtual(t, backend, func(t *testing.T) {
		w := newWorld(t, seed, shards)
		w.raft = backend == "raft"
		test(t, w)
	})
}

// scenario runs a test on a new cluster of each backend, with default options.
func scenario(t *testing.T, shards int, test func(*testing.T, *world)) {
	forEachBackend(t, search.First(), shards, func(t *testing.T, w *world) {
		w.byte = time.Nanosecond
		w.start()
		t.Cleanup(w.close)
		time.Sleep(time.Second)
		test(t, w)
	})
}

// client returns a clerk that is closed at the end of the test.
func (w *world) client(t *testing.T, tune ...func(*clerk.Options)) *clerk.Clerk {
	c := w.clerk(t, "client", tune...)
	t.Cleanup(func() { _ = c.Close() })
	return c
}

// limit returns a context that ends after a time, or with the test.
func limit(t *testing.T, most time.Duration) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), most)
	t.Cleanup(cancel)
	return ctx
}

// background runs a function until the end of the test.
func background(t *testing.T, run func(context.Context)) {
	var running sync.WaitGroup
	running.Go(func() { run(t.Context()) })
	t.Cleanup(running.Wait)
}

// handOver makes the next replica of a group its primary.
func (w *world) handOver(t *testing.T, group uint32) {
	old := w.primary(group)
	require.NoError(t, old.replica.TransferPrimary(t.Context(), replication.ReplicaID(old.id%3+1)))
	for next := w.primary(group); next == nil || next == old; next = w.primary(group) {
		time.Sleep(time.Millisecond)
	}
}

// withLink gives a clerk a link with this round-trip time, on which sending a byte takes perByte.
func (w *world) withLink(roundTrip, perByte time.Duration) func(*clerk.Options) {
	return func(o *clerk.Options) {
		o.DialOptions = append(o.DialOptions, grpc.WithContextDialer(func(ctx context.Context, to string) (net.Conn, error) {
			w.mu.Lock()
			host := w.hosts[to]
			w.mu.Unlock()
			if host == nil {
				return nil, errDown
			}
			conn, err := host.DialContext(ctx)
			if err != nil {
				return nil, err
			}
			l := &slowLink{Conn: conn, delay: roundTrip, perByte: perByte, queue: make(chan delayedMessage, 1<<12), closed: make(chan struct{})}
			go l.carry()
			return l, nil
		}))
	}
}

type slowLink struct {
	net.Conn
	delay, perByte time.Duration
	queue          chan delayedMessage
	closed         chan struct{}
	once           sync.Once
}

func (l *slowLink) Write(b []byte) (int, error) {
	time.Sleep(time.Duration(len(b)) * l.perByte)
	select {
	case l.queue <- delayedMessage{at: time.Now().Add(l.delay), payload: bytes.Clone(b)}:
		return len(b), nil
	case <-l.closed:
		return 0, net.ErrClosed
	}
}

func (l *slowLink) carry() {
	for {
		select {
		case p := <-l.queue:
			time.Sleep(time.Until(p.at))
			_, _ = l.Conn.Write(p.payload)
		case <-l.closed:
			return
		}
	}
}

func (l *slowLink) Close() error {
	l.once.Do(func() { close(l.closed) })
	return l.Conn.Close()
}
