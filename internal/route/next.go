package route

import (
	"time"

	pb "github.com/viewline/viewline/proto/viewline/v1"
)

// hopsMax is how often a request may be sent again without a pause. It stops loops between replicas that redirect
// to each other.
const hopsMax = 3

// fullMax is how often a request may meet a node that takes no session. A few retries are useful because old sessions may be
// ending, or a new certificate be on its way; after that the caller should get the error.
const fullMax = 5

// happening is what has happened to a request.
type happening uint8

const (
	// answered: the server executed the request or answered it otherwise.
	answered happening = iota
	// refused: the server answered with an error.
	refused
	// broken: the request was written, and its stream broke.
	broken
	// late: the request was written, and its node has not answered it in time.
	late
	// crowded: the request waits for a node that has no room for another client, or denies this one a session.
	crowded
	// expired: the request's deadline has passed.
	expired
	// ended: the Router is closed, or its addresses are those of another cluster.
	ended
)

// event is an input of next.
type event struct {
	kind happening
	// address is the node that has or had the request, or should get it.
	address string
	// err says what happened, except for answered. For refused it is the *Error in refusal.
	err     error
	refusal *Error
	// away: the primary that the refusal names could not be reached a moment ago.
	away bool
	// written: the node may have the request, for expired and ended.
	written bool
	// anywhere: any replica may have answered.
	anywhere bool
	// silent: the node has sent nothing for too long, for late and expired.
	silent bool
}

// step is what to do with a request.
type step struct {
	kind  stepKind
	pause time.Duration // for stepPause
	// news: the group has a new primary, so other requests need not pause any longer.
	news bool
}

type stepKind uint8

const (
	// stepFinish: the caller gets the answer or the error.
	stepFinish stepKind = iota
	// stepAgain: send the request again now, to the node that the group chooses.
	stepAgain
	// stepPause: send it again after a pause.
	stepPause
)

// tries is what one request has met so far.
type tries struct {
	// resend: another copy does no harm, even if an earlier one has had an effect.
	resend bool
	// unknown: some copy may have had an effect, or may still have one. It is never reset, because the result of a
	// later copy says nothing about an earlier one.
	unknown            bool
	pauses, hops, full int
	// silences counts the copies during which the group has answered nothing.
	silences int
}

// next decides how a request continues after an event, and what the event says about its group. All redirects,
// retries, pauses and unknown outcomes are decided here, without I/O and clock. random is any number.
func (t *tries) next(g *group, e event, pause backoff, random uint64) step {
	redirect, news := g.observe(e)
	s := step{news: news}
	again := func(kind stepKind) step {
		if kind == stepAgain {
			t.hops++
		}
		if s.kind = kind; kind == stepPause || t.hops > hopsMax {
			s.kind, s.pause = stepPause, pause.pause(t.pauses, random)
			t.hops, t.pauses = 0, t.pauses+1
		}
		return s
	}
	switch e.kind {
	case refused:
		// Unless the outcome is unknown, a refused copy certainly had no effect.
		t.unknown = t.unknown || !Certain(e.refusal)
		switch e.refusal.Code {
		case pb.Code_CODE_NOT_PRIMARY:
			if redirect != "" && redirect != e.address && !e.away {
				return again(stepAgain)
			}
			return again(stepPause)
		case pb.Code_CODE_UNAVAILABLE, pb.Code_CODE_OVERLOADED, pb.Code_CODE_UNKNOWN_GROUP:
			return again(stepPause)
		case pb.Code_CODE_OUTCOME_UNKNOWN, pb.Code_CODE_DEADLINE:
			if t.resend {
				return again(stepPause)
			}
		default:
		}
	case broken, late:
		if t.unknown = true; t.resend {
			return again(stepAgain)
		}
	case crowded:
		if t.full++; t.full < fullMax {
			return again(stepPause)
		}
	case expired, ended:
		t.unknown = t.unknown || e.written
	case answered:
	}
	return s
}

// backoff is a pause that doubles with each consecutive failure. Half of it is random, so that clients which failed
// together do not retry together.
type backoff struct {
	min, max time.Duration
}

// pause returns how long to wait after this number of earlier failures; random is any number.
func (b backoff) pause(failures int, random uint64) time.Duration {
	delay := b.max
	if failures < 30 && b.min<<failures < b.max {
		delay = b.min << failures
	}
	half := delay / 2
	return half + time.Duration(random%uint64(delay-half+1))
}
