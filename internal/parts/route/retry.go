package route

import (
	"time"

	pb "github.com/viewline/viewline/proto/viewline/v1"
)

// hopsMax is the number of consecutive retries without a backoff. It breaks redirect loops.
const hopsMax = 3

// streamRejectionsMax is how often a request is tried at a node that rejects the stream. A few retries help while old
// streams end or a new certificate is installed; after that the caller gets the error.
const streamRejectionsMax = 5

// eventKind is what has happened to a request. The zero value is none, so that it cannot pass for a success.
type eventKind uint8

const (
	// eventResponse: the server returned a successful response.
	eventResponse eventKind = iota + 1
	// eventRejected: the server returned an error.
	eventRejected
	// eventBroken: the stream broke after the request was written.
	eventBroken
	// eventTimeout: the attempt was written and has timed out.
	eventTimeout
	// eventNoStream: the node is at its limit of streams, denies this client one, or has another version.
	eventNoStream
	// eventDeadline: the request's deadline has passed.
	eventDeadline
	// eventClosed: the Router is closed, or its addresses belong to another cluster.
	eventClosed
)

// event is an input of next.
type event struct {
	kind eventKind
	// address is the node that has or had the request, or should get it.
	address string
	// err describes every event except eventResponse. For eventRejected it is the *Error in refusal.
	err     error
	refusal *Error
	// isHandedBack is set if the refusal ends a wait for a transaction that is still undecided.
	isHandedBack bool
	// unreachable is set if the primary named in a redirect was recently unreachable.
	unreachable bool
	// written is set, for eventDeadline and eventClosed, if the node may have received the request.
	written bool
	// anywhere is set if any replica may have served the request.
	anywhere bool
	// silent is set, for eventTimeout and eventDeadline, if the node has sent nothing for too long.
	silent bool
}

// step is what to do with a request.
type step struct {
	kind  stepKind
	delay time.Duration // for stepBackoff
	// newPrimary is set if the group has a new primary, so that other requests can stop backing off.
	newPrimary bool
}

type stepKind uint8

const (
	// stepFinish: return the response or error to the caller.
	stepFinish stepKind = iota
	// stepRetry: retry now, at the node that the group chooses.
	stepRetry
	// stepBackoff: retry after a backoff.
	stepBackoff
)

// retryState is the retry history of one request.
type retryState struct {
	// resend is set if a retry is safe even after an attempt has had an effect.
	resend bool
	// unknown is set if some attempt may have had an effect, or may still have one. It is never reset, because the
	// result of a later attempt says nothing about an earlier one.
	unknown                          bool
	backoffs, hops, streamRejections int
	// silences counts the attempts during which the group did not respond at all.
	silences int
}

// next decides how a request continues after an event, and updates its group. All redirects, retries, backoffs and
// unknown outcomes are decided here, without I/O or a clock. random is a random number.
func (r *retryState) next(g *group, e event, pause backoff, random uint64) step {
	redirect, update := g.observe(e)
	s := step{newPrimary: update}
	again := func(kind stepKind) step {
		if kind == stepRetry {
			r.hops++
		}
		s.kind = kind
		if kind == stepBackoff || r.hops > hopsMax {
			s.kind, s.delay = stepBackoff, pause.delay(r.backoffs, random)
			r.hops, r.backoffs = 0, r.backoffs+1
		}
		return s
	}
	switch e.kind {
	case eventRejected:
		// Unless the error says otherwise, a rejected attempt had no effect.
		r.unknown = r.unknown || !Certain(e.refusal)
		switch e.refusal.Code {
		case pb.Code_CODE_NOT_PRIMARY:
			if redirect != "" && redirect != e.address && !e.unreachable {
				return again(stepRetry)
			}
			return again(stepBackoff)
		case pb.Code_CODE_UNAVAILABLE, pb.Code_CODE_OVERLOADED, pb.Code_CODE_UNKNOWN_GROUP:
			if !e.refusal.Is(ErrFull) {
				return again(stepBackoff)
			}
		case pb.Code_CODE_OUTCOME_UNKNOWN, pb.Code_CODE_DEADLINE:
			if r.resend {
				return again(stepBackoff)
			}
		default:
		}
	case eventBroken, eventTimeout:
		r.unknown = true
		if r.resend {
			return again(stepRetry)
		}
	case eventNoStream:
		r.streamRejections++
		if r.streamRejections < streamRejectionsMax {
			return again(stepBackoff)
		}
	case eventDeadline, eventClosed:
		r.unknown = r.unknown || e.written
	case eventResponse:
	}
	return s
}

// backoff is an exponential backoff. Half of it is jitter, so that clients that failed together do not retry together.
type backoff struct {
	min, max time.Duration
}

// delay returns the backoff after this number of earlier failures.
func (b backoff) delay(failures int, random uint64) time.Duration {
	delay := b.max
	if failures < 30 && b.min<<failures < b.max {
		delay = b.min << failures
	}
	half := delay / 2
	return half + time.Duration(random%uint64(delay-half+1))
}
