package vr

import (
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/viewline/viewline/replication/vr/core"
)

// refusalReason says what is wrong with a message that no correct member would send.
type refusalReason uint8

const (
	refusedMalformed refusalReason = iota
	refusedEpoch
	refusedUnknownPeer
	refusedView
	refusedIncarnation
	refusedInvalid
	refusalReasons
)

// String returns the reason as a label.
func (r refusalReason) String() string {
	return [refusalReasons]string{
		refusedMalformed:   "malformed",
		refusedEpoch:       "epoch",
		refusedUnknownPeer: "stranger",
		refusedView:        "view",

		refusedIncarnation: "stale_incarnation",
		refusedInvalid:     "invalid",
	}[r]
}

func reasonForRefusal(err error) refusalReason {
	for reason, target := range map[refusalReason]error{
		refusedMalformed: errMalformed, refusedEpoch: errEpoch, refusedUnknownPeer: core.ErrUnknownPeer, refusedView: core.ErrViewNumber,
		refusedIncarnation: core.ErrIncarnation,
	} {
		if errors.Is(err, target) {
			return reason
		}
	}
	return refusedInvalid
}

// refusals counts refused messages by reason.
type refusals [refusalReasons]atomic.Uint64

func (r *refusals) total() (sum uint64) {
	for reason := range r {
		sum += r[reason].Load()
	}
	return sum
}

func (r *refusals) describe(values map[string]uint64) {
	for reason := range r {
		values["messages_refused."+refusalReason(reason).String()] = r[reason].Load()
	}
}

// refuse counts a refused message and logs a warning, at most once a minute per sender and reason. A wrong epoch causes
// no warning, because members normally enter an epoch at different times.
func (r *Replica) refuse(from core.ReplicaID, err error) {
	reason := reasonForRefusal(err)
	attributes := []any{"group", r.options.Group, "replica", r.options.Self, "from", from, "reason", reason.String(), "detail", err}
	if reason == refusedEpoch {
		r.options.Logger.Debug("message of another epoch", attributes...)
	} else {
		r.notices.Warn("message refused", fmt.Sprint(reason, " ", from), attributes...)
	}
	r.counters.refused[reason].Add(1)
}
