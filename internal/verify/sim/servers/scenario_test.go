package servers_test

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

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

// withLink gives a clerk a link with this round-trip time.
func (w *world) withLink(roundTrip time.Duration) func(*clerk.Options) {
	return func(o *clerk.Options) {
		endpoint := fmt.Sprint("at a distance of ", roundTrip)
		w.clients.Delay(endpoint, roundTrip)
		o.DialOptions = append(o.DialOptions, w.clients.DialOption(endpoint))
	}
}
