package sessions

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/url"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/replication"
	"github.com/viewline/viewline/replication/sessions/internal/table"
)

// outcome is the result that a caller got for one request.
type outcome struct {
	id    uint64
	reply Reply
	err   error
}

// TestReportedOutcomesMatchStateMachine checks that this holds under any network faults, and even if sessions are
// evicted meanwhile.
func TestReportedOutcomesMatchStateMachine(t *testing.T) {
	seeds := testutil.Size[uint64](10, 60)
	all := map[string]int{}
	for seed := range seeds {
		synctest.Test(t, func(t *testing.T) {
			g := newFlakyGroup(t, seed, Options{
				SessionsMax: 3 + 3*int(seed%4), WindowMax: 6, SessionReplyBytesMax: 18 * 3, ReplyBytesMax: 18 * 8,
			})
			outcomes := g.load(3, 8, 12)
			for name, times := range g.check(outcomes) {
				all[name] += times
			}
			if t.Failed() {
				t.Logf("seed %d", seed)
			}
		})
	}
	t.Logf("%d seeds: %v", seeds, all)
	for _, name := range []string{
		"happened", "did not", "unknown", "asked: happened", "asked: dropped", "lost", "answers lost", "late", "late copies", "not primary",
		"overloaded", "clean", "restarts", "requests_repeated", "sessions_dropped", "requests_refused_dropped",
	} {
		require.Greater(t, all[name], int(seeds)/10, "%s: too few to prove anything", name)
	}
}

// load runs clients with several goroutines each, whose requests have short timeouts.
func (g *flakyGroup) load(clients, goroutines, requests int) (outcomes []outcome) {
	var mu sync.Mutex
	var working sync.WaitGroup
	id := uint64(0)
	for range clients {
		c := g.client(ClientOptions{InFlightMax: 5, BackoffMax: 20 * time.Millisecond})
		for range goroutines {
			working.Go(func() {
				for range requests {
					mu.Lock()
					id++
					o := outcome{id: id}
					mu.Unlock()
					g.mu.Lock()
					timeout := time.Duration(1+g.random.IntN(60)) * time.Millisecond
					outsider := g.random.IntN(50) == 0
					g.mu.Unlock()
					if outsider {
						g.evictSessions(2)
					}
					ctx, cancel := context.WithTimeout(g.t.Context(), timeout)
					o.reply, o.err = c.Do(ctx, named(o.id))
					cancel()
					o = g.askSometimes(c, o)
					mu.Lock()
					outcomes = append(outcomes, o)
					mu.Unlock()
				}
			})
		}
	}
	working.Wait()
	return outcomes
}

// askSometimes resolves some unknown outcomes immediately, while the network is still faulty.
func (g *flakyGroup) askSometimes(c *Client, o outcome) outcome {
	var unknown *UnknownError
	g.mu.Lock()
	ask := g.random.IntN(2) == 0
	g.mu.Unlock()
	if ask && errors.As(o.err, &unknown) {
		ctx, cancel := context.WithTimeout(g.t.Context(), 50*time.Millisecond)
		defer cancel()
		o.reply, o.err = c.Ask(ctx, unknown)
	}
	return o
}

// check compares the reported outcomes with what the machine executed.
func (g *flakyGroup) check(outcomes []outcome) map[string]int {
	g.flush()
	seen := g.seen
	for id, times := range g.inner.times {
		require.Equal(g.t, 1, times, "request %d", id)
	}
	requester := g.client(ClientOptions{})
	for _, o := range outcomes {
		var unknown *UnknownError
		switch {
		case o.err == nil:
			seen["happened"]++
			require.Equal(g.t, 1, g.times(o.id), "request %d is said to have happened", o.id)
			require.True(g.t, valueIs(o.reply, o.id), "%+v for request %d", o.reply, o.id)
		case errors.As(o.err, &unknown):
			seen["unknown"]++
			require.ErrorIs(g.t, o.err, replication.ErrOutcomeUnknown)
			require.False(g.t, replication.DidNotHappen(o.err))
			reply, err := requester.Ask(g.t.Context(), unknown)
			if err == nil {
				seen["asked: happened"]++
				require.Equal(g.t, 1, g.times(o.id))
				require.True(g.t, valueIs(reply, o.id), "%+v for request %d", reply, o.id)
				continue
			}
			require.ErrorIs(g.t, err, ErrSessionDropped, "a request that can still be passed to Ask stays in the window")
			seen["asked: dropped"]++
		default:
			seen["did not"]++
			require.True(g.t, replication.DidNotHappen(o.err), "%v", o.err)
			require.Zero(g.t, g.times(o.id), "request %d is said not to have happened: %v", o.id, o.err)
		}
	}
	return seen
}

// scripted is a Proposer with one function per attempt. A nil function executes the operation.
type scripted struct {
	*flakyGroup
	answers []func(operation []byte) replication.Result
	asked   [][]byte
}

func (s *scripted) propose(_ context.Context, operation []byte) replication.Result {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.asked = append(s.asked, operation)
	if len(s.answers) == 0 {
		return s.log(operation)
	}
	answer := s.answers[0]
	s.answers = s.answers[1:]
	if answer == nil {
		return s.log(operation)
	}
	return answer(operation)
}

func failing(err error) func([]byte) replication.Result {
	return func([]byte) replication.Result { return replication.Result{Err: err} }
}

func script(t *testing.T, options Options, answers ...func([]byte) replication.Result) (*scripted, *Client) {
	s := &scripted{flakyGroup: newFlakyGroup(t, 0, options), answers: answers}
	c, err := NewClient(s.propose, ClientOptions{})
	require.NoError(t, err)
	return s, c
}

func TestRetriesAreTheSameBytes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		unknown := failing(replication.ErrOutcomeUnknown)
		s, c := script(t, Options{}, unknown, failing(&replication.NotPrimaryError{}), nil, unknown, nil)
		reply, err := c.Do(t.Context(), named(5))
		require.NoError(t, err)
		require.True(t, valueIs(reply, 5))
		require.Len(t, s.asked, 5)
		require.Equal(t, s.asked[0], s.asked[2])
		require.Equal(t, s.asked[3], s.asked[4])
	})
}

func TestDefiniteRejectionsAreNotRetried(t *testing.T) {
	for _, refusal := range []error{replication.ErrOverloaded, replication.ErrClosed, replication.ErrTooLarge} {
		_, c := script(t, Options{}, nil, failing(refusal))
		_, err := c.Do(t.Context(), named(1))
		require.ErrorIs(t, err, refusal)
		require.True(t, replication.DidNotHappen(err))
		_, c = script(t, Options{}, failing(refusal))
		_, err = c.Do(t.Context(), named(1))
		require.ErrorIs(t, err, ErrNotSent)
		require.ErrorIs(t, err, refusal)
		require.True(t, replication.DidNotHappen(err))
	}
}

// TestTransportErrorMeansUnknownOutcome checks that a request is not executed twice if a Proposer returns the errors of
// its HTTP client unwrapped.
func TestTransportErrorMeansUnknownOutcome(t *testing.T) {
	for _, way := range []error{
		&url.Error{Op: "Post", URL: "http://replica/add", Err: io.EOF}, &net.OpError{Op: "read", Err: syscall.ECONNRESET},
		context.DeadlineExceeded, context.Canceled, io.EOF, io.ErrUnexpectedEOF,
	} {
		synctest.Test(t, func(t *testing.T) {
			s, c := script(t, Options{})
			s.answers = append(s.answers, nil, func(operation []byte) replication.Result {
				s.log(operation)
				return replication.Result{Err: fmt.Errorf("ask the primary: %w", way)}
			})
			reply, err := c.Do(t.Context(), named(1))
			require.NoError(t, err)
			require.True(t, valueIs(reply, 1))
			require.Equal(t, 1, s.times(1))
		})
	}
}

// TestRejectionAfterUnknownAttemptStaysUnknown checks that the client allows for an earlier attempt in the log.
func TestRejectionAfterUnknownAttemptStaysUnknown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, c := script(t, Options{})
		s.answers = append(s.answers, nil, func(operation []byte) replication.Result {
			s.log(operation)
			return replication.Result{Err: replication.ErrOutcomeUnknown}
		}, failing(replication.ErrClosed))
		_, err := c.Do(t.Context(), named(1))
		require.ErrorIs(t, err, replication.ErrClosed)
		require.False(t, replication.DidNotHappen(err))
		var unknown *UnknownError
		require.ErrorAs(t, err, &unknown)
		require.Equal(t, uint64(1), unknown.Session)
		require.Equal(t, uint64(1), unknown.Request)
		require.Contains(t, err.Error(), "request 1 of session 1")
		s.answers = append(s.answers, failing(replication.ErrOverloaded)) // Ask retries: this says nothing about the first attempt
		for range 2 {
			reply, err := c.Ask(t.Context(), unknown)
			require.NoError(t, err)
			require.True(t, valueIs(reply, 1))
		}
		require.Equal(t, 1, s.times(1))
	})
}

func TestDroppedSession(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, c := script(t, Options{SessionsMax: 2})
		_, err := c.Do(t.Context(), named(1))
		require.NoError(t, err)
		s.evictSessions(2)
		reply, err := c.Do(t.Context(), named(2))
		require.NoError(t, err, "a request that was certainly not executed is retried in a new session")
		require.True(t, valueIs(reply, 2))
		require.Equal(t, 1, s.times(2))

		s.answers = append(s.answers, func(operation []byte) replication.Result {
			s.log(operation)
			for range 2 {
				s.log(table.Register(0))
			}
			return replication.Result{Err: replication.ErrOutcomeUnknown}
		})
		_, err = c.Do(t.Context(), named(3))
		require.ErrorIs(t, err, ErrSessionDropped)
		require.ErrorIs(t, err, replication.ErrOutcomeUnknown, "the first copy may have been executed, and was")
		require.Equal(t, 1, s.times(3))
		var unknown *UnknownError
		require.ErrorAs(t, err, &unknown)
		_, err = c.Ask(t.Context(), unknown)
		require.ErrorIs(t, err, ErrSessionDropped)
		require.ErrorIs(t, err, replication.ErrOutcomeUnknown)
		require.Equal(t, 1, s.times(3))
		_, err = c.Do(t.Context(), named(4))
		require.NoError(t, err, "the client remains usable")
		c.retire(&clientSession{})
		require.NotNil(t, c.current(), "retiring an older session does not affect the current one")
	})
}

// TestUnknownRequestsStayInWindow checks that requests with an unknown outcome are not acknowledged. When they fill the
// window, the client continues with a new session.
func TestUnknownRequestsStayInWindow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, c := script(t, Options{WindowMax: 3})
		s.answers = append(s.answers, nil)
		ctx, cancel := context.WithTimeout(t.Context(), time.Nanosecond)
		_, err := c.Do(t.Context(), named(1))
		require.NoError(t, err)
		s.answers = append(s.answers, func([]byte) replication.Result {
			cancel()
			return replication.Result{Err: replication.ErrOutcomeUnknown}
		})
		_, err = c.Do(ctx, named(2))
		var unknown *UnknownError
		require.ErrorAs(t, err, &unknown)
		require.ErrorIs(t, err, context.Canceled)
		for id := uint64(3); id < 10; id++ {
			_, err := c.Do(t.Context(), named(id))
			require.NoError(t, err)
		}
		require.Equal(t, uint64(2), s.machine.Counters()["sessions"])
		require.Zero(t, s.times(2))
		reply, err := c.Ask(t.Context(), unknown)
		require.NoError(t, err, "the request is still in its session's window")
		require.True(t, valueIs(reply, 2))
		require.Equal(t, 1, s.times(2))
		require.Zero(t, s.machine.Counters()["requests_refused_above"])
	})
}

func TestContextDoneBeforeSend(t *testing.T) {
	s, c := script(t, Options{})
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	for range 20 { // a select may prefer either
		_, err := c.Do(ended, named(1))
		require.ErrorIs(t, err, ErrNotSent)
		require.ErrorIs(t, err, context.Canceled)
		require.True(t, replication.DidNotHappen(err))
	}
	require.Empty(t, s.asked)
}

// TestUnknownRegistrationMeansRequestNotSent checks that the request's outcome is definite even if that of the
// session's registration is not.
func TestUnknownRegistrationMeansRequestNotSent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		propose := func(ctx context.Context, _ []byte) replication.Result {
			<-ctx.Done()
			return replication.Result{Err: replication.ErrOutcomeUnknown}
		}
		c, err := NewClient(propose, ClientOptions{InFlightMax: 1})
		require.NoError(t, err)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		var waiting sync.WaitGroup
		for range 3 { // one registers, the others wait
			waiting.Go(func() {
				_, err := c.Do(ctx, named(1))
				require.ErrorIs(t, err, ErrNotSent)
				require.ErrorIs(t, err, context.DeadlineExceeded)
				require.True(t, replication.DidNotHappen(err), "%v", err)
			})
		}
		waiting.Wait()
		for range 20 { // a select may prefer either
			_, err = c.Ask(ctx, &UnknownError{Session: 3, Request: 4})
			require.ErrorIs(t, err, replication.ErrOutcomeUnknown)
			require.ErrorIs(t, err, context.DeadlineExceeded)
			require.NotErrorIs(t, err, ErrNotSent, "an earlier attempt was sent")
		}
	})
}

// TestInFlightIsBounded checks that both InFlightMax and the window bound the requests in flight.
func TestInFlightIsBounded(t *testing.T) {
	for _, test := range []struct{ inFlight, window, most int }{{3, 8, 3}, {8, 3, 3}} {
		synctest.Test(t, func(t *testing.T) {
			s := newFlakyGroup(t, 1, Options{WindowMax: test.window})
			s.calm = true
			under, most := 0, 0
			c, err := NewClient(func(ctx context.Context, operation []byte) replication.Result {
				s.mu.Lock()
				under++
				most = max(most, under)
				s.mu.Unlock()
				time.Sleep(time.Second)
				s.mu.Lock()
				under--
				s.mu.Unlock()
				return s.propose(ctx, operation)
			}, ClientOptions{InFlightMax: test.inFlight})
			require.NoError(t, err)
			var working sync.WaitGroup
			for i := range 30 {
				working.Go(func() {
					_, err := c.Do(t.Context(), named(uint64(i)))
					require.NoError(t, err)
				})
			}
			working.Wait()
			require.Equal(t, test.most, most)
			require.Zero(t, s.machine.Counters()["requests_refused_above"])
			require.Equal(t, uint64(1), s.machine.Counters()["sessions"])
		})
	}
}
