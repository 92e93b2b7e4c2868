package route

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	pb "github.com/viewline/viewline/proto/viewline/v1"
)

func denied(code pb.Code) event {
	return event{kind: eventRejected, address: "a", refusal: &Error{Code: code}}
}

func redirectedTo(address string) event {
	return event{kind: eventRejected, address: "a", refusal: &Error{Code: pb.Code_CODE_NOT_PRIMARY, PrimaryAddress: address, View: 1}}
}

const (
	finish = stepFinish
	again  = stepRetry
	rest   = stepBackoff
)

// TestRetryDecisionForEveryEvent covers all events, for requests that may and may not be resent, and after an earlier
// attempt that may have had an effect. The result of a later attempt never makes that request's outcome certain.
func TestRetryDecisionForEveryEvent(t *testing.T) {
	type result struct {
		kind    stepKind
		unknown bool
	}
	for _, c := range []struct {
		name         string
		event        event
		once, resend result
	}{
		{"answered", event{kind: eventResponse}, result{finish, false}, result{finish, false}},
		{"written, and then its stream broke", event{kind: eventBroken}, result{finish, true}, result{again, true}},
		{"written, then timed out", event{kind: eventTimeout}, result{finish, true}, result{again, true}},
		{"client limit reached", event{kind: eventNoStream}, result{rest, false}, result{rest, false}},
		{"expired unwritten", event{kind: eventDeadline}, result{finish, false}, result{finish, false}},
		{"expired and written", event{kind: eventDeadline, written: true}, result{finish, true}, result{finish, true}},
		{"closed unwritten", event{kind: eventClosed}, result{finish, false}, result{finish, false}},
		{"closed and written", event{kind: eventClosed, written: true}, result{finish, true}, result{finish, true}},

		{"redirected", redirectedTo("b"), result{again, false}, result{again, false}},
		{"redirected without an address", redirectedTo(""), result{rest, false}, result{rest, false}},
		{"redirected to itself", redirectedTo("a"), result{rest, false}, result{rest, false}},
		{
			"redirected to a node that was just unreachable",
			event{kind: eventRejected, address: "a", unreachable: true, refusal: redirectedTo("b").refusal},
			result{rest, false},
			result{rest, false},
		},
		{"no serving primary yet", denied(pb.Code_CODE_UNAVAILABLE), result{rest, false}, result{rest, false}},
		{"overloaded", denied(pb.Code_CODE_OVERLOADED), result{rest, false}, result{rest, false}},
		{"no replica of the group there", denied(pb.Code_CODE_UNKNOWN_GROUP), result{rest, false}, result{rest, false}},
		{"unknown at the server", denied(pb.Code_CODE_OUTCOME_UNKNOWN), result{finish, true}, result{rest, true}},
		{"a failure inside the server", denied(pb.Code_CODE_INTERNAL), result{finish, true}, result{finish, true}},
		{"a rejection without a code", denied(pb.Code_CODE_UNSPECIFIED), result{finish, true}, result{finish, true}},
		{"an unknown code", denied(99), result{finish, true}, result{finish, true}},
		{"the wrong shard", denied(pb.Code_CODE_WRONG_SHARD), result{finish, false}, result{finish, false}},
		{"a malformed request", denied(pb.Code_CODE_INVALID_ARGUMENT), result{finish, false}, result{finish, false}},
		{"a limit", denied(pb.Code_CODE_LIMIT), result{finish, false}, result{finish, false}},
		{"another cluster", denied(pb.Code_CODE_WRONG_CLUSTER), result{finish, false}, result{finish, false}},
		{"another version", denied(pb.Code_CODE_VERSION), result{finish, false}, result{finish, false}},
		{"a timestamp from the future", denied(pb.Code_CODE_FUTURE_TIMESTAMP), result{finish, false}, result{finish, false}},
		{"an old snapshot", denied(pb.Code_CODE_SNAPSHOT_TOO_OLD), result{finish, false}, result{finish, false}},
		{"deadline exceeded at the server", denied(pb.Code_CODE_DEADLINE), result{finish, false}, result{rest, false}},
	} {
		for _, resend := range []bool{false, true} {
			for _, before := range []bool{false, true} {
				t.Run(fmt.Sprintf("%s, resend %t, unknown before %t", c.name, resend, before), func(t *testing.T) {
					want := c.once
					if resend {
						want = c.resend
					}
					want.unknown = want.unknown || before
					way, g := retryState{resend: resend, unknown: before}, members()
					require.Equal(t, want, result{way.next(&g, c.event, backoff{}, 0).kind, way.unknown})
				})
			}
		}
	}
}

// TestRetryDecisionsInSequence: the number of retries without backoff, and at an overloaded node, is limited.
func TestRetryDecisionsInSequence(t *testing.T) {
	for _, c := range []struct {
		name  string
		event event
		steps []stepKind
	}{
		{"replicas that redirect to each other", redirectedTo("b"), []stepKind{again, again, again, rest, again}},
		{"streams that break", event{kind: eventBroken}, []stepKind{again, again, again, rest, again}},
		{"a node that stays overloaded", event{kind: eventNoStream}, []stepKind{rest, rest, rest, rest, finish}},
	} {
		way, g := retryState{resend: true}, members()
		var steps []stepKind
		for range c.steps {
			steps = append(steps, way.next(&g, c.event, backoff{}, 0).kind)
		}
		require.Equal(t, c.steps, steps, c.name)
	}
}

func TestBackoffDoubles(t *testing.T) {
	way, g, pause := retryState{}, members(), backoff{min: 10 * time.Millisecond, max: 60 * time.Millisecond}
	for _, want := range []time.Duration{10, 20, 40, 60, 60, 60} {
		want *= time.Millisecond
		s := way.next(&g, denied(pb.Code_CODE_OVERLOADED), pause, uint64(want/2))
		require.Equal(t, step{kind: stepBackoff, delay: want}, s)
	}
}

func TestBackoffIsJitteredByHalfAndBounded(t *testing.T) {
	b := backoff{min: 10 * time.Millisecond, max: time.Second}
	for failures := range 100 {
		full := min(time.Second, b.min<<min(failures, 20))
		for _, random := range []uint64{0, 1, 12345678901, ^uint64(0)} {
			pause := b.delay(failures, random)
			require.GreaterOrEqual(t, pause, full/2)
			require.LessOrEqual(t, pause, full)
		}
	}
	require.Equal(t, time.Duration(0), backoff{}.delay(3, 7))
}
