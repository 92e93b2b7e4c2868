package servers_test

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/testing/testutil"
)

// onBothBackends runs a scenario on one shard, with a connected clerk. A round trip takes 1 ms unless tune changes that.
func onBothBackends(t *testing.T, tune func(*world), play func(t *testing.T, w *world, c *clerk.Clerk)) {
	for name, raft := range map[string]bool{"vr": false, "raft": true} {
		testutil.RunVirtual(t, name, func(t *testing.T) {
			w := newWorld(t, 1, 1)
			w.raft, w.checkpointEvery = raft, 1<<20
			w.roundTrip = func(string) time.Duration { return time.Millisecond }
			if tune != nil {
				tune(w)
			}
			w.start()
			defer w.close()
			c := w.clerk(t, "first")
			defer func() { assert.NoError(t, c.Close()) }()
			require.NoError(t, c.Put(t.Context(), "hot", []byte("0")))
			play(t, w, c)
		})
	}
}

// openLoop runs calls that have a timeout, and counts how they end.
type openLoop struct {
	t       *testing.T
	timeout time.Duration // 0: none
	calls   sync.WaitGroup

	commits, refused, failed atomic.Int64
	refusal                  atomic.Pointer[error]
}

// start starts one call, which increments a key and thinks.
func (l *openLoop) start(c *clerk.Clerk, key string, think time.Duration) {
	l.calls.Go(func() {
		ctx := l.t.Context()
		if l.timeout > 0 {
			limited, cancel := context.WithTimeout(ctx, l.timeout)
			defer cancel()
			ctx = limited
		}
		err := c.Update(ctx, func(tx *clerk.Txn) error {
			if err := add(ctx, tx, key); err != nil {
				return err
			}
			time.Sleep(think)
			return nil
		})
		switch {
		case err == nil:
			l.commits.Add(1)
		case errors.Is(err, clerk.ErrOverloaded) && ctx.Err() == nil:
			assert.True(l.t, errors.Is(err, clerk.ErrUnavailable) || errors.Is(err, clerk.ErrAborted), err)
			l.refused.Add(1)
			l.refusal.Store(&err)
		default:
			assert.NotErrorIs(l.t, err, clerk.ErrOverloaded)
			l.failed.Add(1)
		}
	})
}

// results waits for the calls, and returns the numbers of commits, early refusals and other failures.
func (l *openLoop) results() [3]int {
	l.calls.Wait()
	return [3]int{int(l.commits.Load()), int(l.refused.Load()), int(l.failed.Load())}
}

func valueOfHot(t *testing.T, c *clerk.Clerk) int {
	value, err := c.Get(t.Context(), "hot")
	require.NoError(t, err)
	return number(value)
}

// The key can serve one call every 11 ms, and gets one every 5 ms.
func TestOverloadedKeyKeepsItsCapacity(t *testing.T) {
	onBothBackends(t, nil, func(t *testing.T, _ *world, c *clerk.Clerk) {
		urgent, patient := &openLoop{t: t, timeout: 200 * time.Millisecond}, &openLoop{t: t}
		began := time.Now()
		for i := range 300 {
			urgent.start(c, "hot", 10*time.Millisecond)
			if i%30 == 0 {
				patient.start(c, "hot", 10*time.Millisecond)
			}
			time.Sleep(5 * time.Millisecond)
		}
		got := urgent.results()
		require.Equal(t, [3]int{10, 0, 0}, patient.results(), "a call without a deadline is never refused")
		require.Equal(t, 300, got[0]+got[1], "no call is late or unknown")
		require.Greater(t, got[0]+10, int(time.Since(began)/(11*time.Millisecond))*9/10)
		require.Equal(t, got[0]+10, valueOfHot(t, c), "a refused call has no effect")
		require.ErrorContains(t, *urgent.refusal.Load(), `the hot key "hot"`)
	})
}

// The clerk holds back most reads of this queue, and must not hold them beyond their time.
func TestLongQueueEndsWithEarlyRefusals(t *testing.T) {
	onBothBackends(t, nil, func(t *testing.T, _ *world, c *clerk.Clerk) {
		urgent, patient := &openLoop{t: t, timeout: 200 * time.Millisecond}, &openLoop{t: t}
		for range 150 {
			patient.start(c, "hot", 5*time.Millisecond)
		}
		time.Sleep(20 * time.Millisecond)
		for range 20 {
			urgent.start(c, "hot", 5*time.Millisecond)
		}
		require.Equal(t, [3]int{0, 20, 0}, urgent.results())
		require.Equal(t, [3]int{150, 0, 0}, patient.results())
	})
}

// narrowLink makes the clerk's connection the bottleneck, at about 400 calls a second.
func narrowLink(w *world) { w.byte = 10 * time.Microsecond }

// burst starts calls at once, on one key or on new ones. It returns their results, and the time that they took.
func burst(t *testing.T, c *clerk.Clerk, calls int, hot bool, timeout time.Duration) ([3]int, time.Duration) {
	load, began := &openLoop{t: t, timeout: timeout}, time.Now()
	for i := range calls {
		if hot {
			load.start(c, "hot", 5*time.Millisecond)
		} else {
			load.start(c, fmt.Sprint(began.UnixMilli(), "/", i), 0)
		}
	}
	results := load.results()
	return results, time.Since(began)
}

func TestBurstThatFitsItsDeadlineLosesNoCall(t *testing.T) {
	testutil.SkipUnlessFullOrRace(t)
	for name, hot := range map[string]bool{"hot key": true, "busy shard": false} {
		t.Run(name, func(t *testing.T) {
			onBothBackends(t, narrowLink, func(t *testing.T, _ *world, c *clerk.Clerk) {
				const calls = 120
				_, needs := burst(t, c, calls, hot, 0)
				got, _ := burst(t, c, calls, hot, needs*5/4)
				require.Equal(t, [3]int{calls, 0, 0}, got)
				got, _ = burst(t, c, calls, hot, needs*9/10)
				require.Less(t, got[0], calls, "the deadline is near the limit")
			})
		})
	}
}

func TestBusyShardKeepsItsCapacity(t *testing.T) {
	onBothBackends(t, narrowLink, func(t *testing.T, _ *world, c *clerk.Clerk) {
		const calls = 800
		_, took := burst(t, c, 100, false, 0)
		load := &openLoop{t: t, timeout: 300 * time.Millisecond}
		for i := range calls {
			load.start(c, fmt.Sprint("key", i), 0)
			time.Sleep(took / 100 / 2)
		}
		got := load.results()
		require.Greater(t, got[0], calls/2*8/10)
		require.Less(t, got[2], calls/20, "late calls and unknown outcomes")
		require.ErrorContains(t, *load.refusal.Load(), "shard 1 is busy")

		time.Sleep(time.Second)
		got, _ = burst(t, c, 20, false, 300*time.Millisecond)
		require.Equal(t, [3]int{20, 0, 0}, got, "after the overload")
	})
}

// The primary hangs while calls arrive. Those whose time runs out must not blame an overload; see openLoop.start.
func TestWaitForAFailoverIsNoOverload(t *testing.T) {
	onBothBackends(t, nil, func(t *testing.T, w *world, c *clerk.Clerk) {
		burst(t, c, 50, false, 0)
		hung := w.primary(1).address
		w.mute(hung, 8*time.Second)
		w.set(w.stalled, hung, 8*time.Second)
		short, long := &openLoop{t: t, timeout: 150 * time.Millisecond}, &openLoop{t: t, timeout: 7 * time.Second}
		for i := range 200 {
			short.start(c, fmt.Sprint("short", i), 0)
			long.start(c, fmt.Sprint("long", i), 0)
			time.Sleep(500 * time.Microsecond)
		}
		require.Equal(t, [3]int{0, 0, 200}, short.results())
		require.Equal(t, [3]int{200, 0, 0}, long.results())
		time.Sleep(8 * time.Second)
	})
}

// The round trip grows from 1 ms to 100 ms, which is no reason to refuse calls that have 500 ms.
func TestSlowerLinkIsNoOverload(t *testing.T) {
	var roundTrip atomic.Int64
	variable := func(w *world) {
		roundTrip.Store(int64(time.Millisecond))
		w.roundTrip = func(client string) time.Duration {
			if client == "first" {
				return time.Duration(roundTrip.Load())
			}
			return time.Millisecond
		}
	}
	onBothBackends(t, variable, func(t *testing.T, _ *world, c *clerk.Clerk) {
		load := &openLoop{t: t, timeout: 500 * time.Millisecond}
		for i := range 300 {
			if i == 50 {
				roundTrip.Store(int64(100 * time.Millisecond))
			}
			load.start(c, fmt.Sprint("key", i), 0)
			time.Sleep(5 * time.Millisecond)
		}
		require.Equal(t, [3]int{300, 0, 0}, load.results())
	})
}

func TestBurstAfterAnOverloadLosesNoCall(t *testing.T) {
	testutil.SkipUnlessFullOrRace(t)
	onBothBackends(t, narrowLink, func(t *testing.T, _ *world, c *clerk.Clerk) {
		const timeout = time.Second
		overload := &openLoop{t: t, timeout: timeout}
		for i := range 1200 { // calls that arrive in one instant can all pass the gate before it has a sample
			overload.start(c, fmt.Sprint("key", i), 0)
			time.Sleep(750 * time.Microsecond)
		}
		require.Positive(t, overload.results()[1])
		for range 2 {
			time.Sleep(timeout / 2)
			got, _ := burst(t, c, 200, false, timeout)
			require.Equal(t, [3]int{200, 0, 0}, got)
		}
	})
}
