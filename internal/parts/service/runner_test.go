package service_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/base/env"
	"github.com/viewline/viewline/internal/parts/service"
	"github.com/viewline/viewline/replication"
)

// replicator responds synchronously, within Submit and ReadBarrier.
type replicator struct {
	replication.Replicator
	events    chan replication.Event
	submitted []string
}

func (r *replicator) Events() <-chan replication.Event { return r.events }

func (r *replicator) Submit(_ replication.ViewNumber, operation []byte, done func(replication.Result)) {
	r.submitted = append(r.submitted, string(operation))
	done(replication.Result{Op: replication.OpNumber(len(r.submitted))})
}

func (r *replicator) ReadBarrier(_ replication.ViewNumber, done func(error)) { done(nil) }

// Effects run after their step, in order, and their results are separate steps.
func TestStepsDoNotOverlap(t *testing.T) {
	r, runner := &replicator{events: make(chan replication.Event)}, service.New(env.Machine(), nil)
	require.True(t, runner.Attach(r, func(replication.Event) {}, func() {}))
	require.False(t, runner.Attach(r, nil, nil), "it has a Replicator")
	var order []string
	runner.Step(func() {
		runner.Propose(1, []byte("a"), func(replication.Result) {
			order = append(order, "a is done")
			runner.Propose(1, []byte("c"), func(replication.Result) { order = append(order, "c is done") })
		})
		runner.Propose(1, []byte("b"), func(replication.Result) { order = append(order, "b is done") })
		runner.ReadBarrier(1, func(error) { order = append(order, "barrier") })
		order = append(order, "the step ends")
	})
	runner.Close(func() { order = append(order, "closed") })
	require.Equal(t, []string{"the step ends", "a is done", "b is done", "barrier", "c is done", "closed"}, order)
	require.Equal(t, []string{"a", "b", "c"}, r.submitted)
}

// The earliest requested time wins.
func TestWakeAtAndEvents(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, runner, began := &replicator{events: make(chan replication.Event)}, service.New(env.Machine(), nil), time.Now()
		var woken []time.Duration
		var views []replication.ViewNumber
		runner.Attach(r, func(event replication.Event) { views = append(views, event.View) }, func() {
			if woken = append(woken, runner.Now().Sub(began)); len(woken) == 1 {
				runner.WakeAt(began.Add(5 * time.Second))
			}
		})
		runner.Step(func() {
			runner.WakeAt(began.Add(3 * time.Second))
			runner.WakeAt(began.Add(time.Second))
			runner.WakeAt(began.Add(2 * time.Second))
		})
		r.events <- replication.Event{Leading: true, View: 7}
		time.Sleep(10 * time.Second)
		runner.Close(func() {})
		require.Equal(t, []time.Duration{time.Second, 5 * time.Second}, woken)
		require.Equal(t, []replication.ViewNumber{7, 0}, views, "the last is the end")
	})
}

// Close cancels the contexts of calls and waits for them.
func TestCallsEndWithClose(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		runner, ended := service.New(env.Machine(), nil), []error{}
		call := func(ctx context.Context) func() {
			<-ctx.Done()
			return func() { ended = append(ended, ctx.Err()) }
		}
		runner.Step(func() {
			runner.Call(time.Second, call)
			runner.Call(time.Hour, call)
		})
		time.Sleep(time.Minute)
		runner.Close(func() {})
		require.Equal(t, []error{context.DeadlineExceeded, context.Canceled}, ended)
	})
}

// A caller of Step returns even if other callers keep queueing effects.
func TestStepReturnsUnderContinuousLoad(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		runner, returned, count := service.New(env.Machine(), nil), make(chan struct{}), 0
		var again func()
		again = func() {
			if count++; count == 1000 {
				<-returned
				return
			}
			runner.Step(func() { runner.Then(again) })
		}
		runner.Step(func() { runner.Then(again) })
		close(returned)
		runner.Close(func() {})
		require.Equal(t, 1000, count)
	})
}

// A WakeAt before Attach is not lost.
func TestWakeBeforeAttach(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		runner, woken := service.New(env.Machine(), nil), 0
		runner.Step(func() { runner.WakeAt(runner.Now()) })
		time.Sleep(time.Second)
		runner.Attach(&replicator{events: make(chan replication.Event)}, func(replication.Event) {}, func() { woken++ })
		synctest.Wait()
		runner.Close(func() {})
		require.Equal(t, 1, woken)
	})
}
