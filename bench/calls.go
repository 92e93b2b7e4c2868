package bench

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/txn"
)

// CallStats count the operations of the measurement, by how they ended: in an open loop those that were due during it,
// and in a closed loop those that ended during it. The first five add up to Offered.
type CallStats struct {
	// InTime counts the calls that succeeded within Options.Deadline.
	InTime uint64 `json:"in_time"`
	// Refused counts those that failed with clerk.ErrOverloaded.
	Refused uint64 `json:"refused"`
	// Late counts those that their deadline ended without an effect, and those that succeeded after it.
	Late uint64 `json:"late"`
	// Unknown counts those that returned clerk.ErrOutcomeUnknown.
	Unknown uint64 `json:"unknown"`
	// Dropped counts those that did not start, because too many were in flight or this process fell behind.
	Dropped uint64 `json:"dropped"`
	Offered uint64 `json:"offered"`
	// UnknownCommitted is the number of Unknown calls that turned out to have committed.
	UnknownCommitted uint64 `json:"unknown_committed"`
}

func (s *CallStats) add(other CallStats) {
	s.InTime += other.InTime
	s.Refused += other.Refused
	s.Late += other.Late
	s.Unknown += other.Unknown
	s.Dropped += other.Dropped
	s.Offered += other.InTime + other.Refused + other.Late + other.Unknown + other.Dropped
	s.UnknownCommitted += other.UnknownCommitted
}

// classify counts one call, given its error and its latency. It counts nothing for a failure, which makes the run void.
func (c *caller) classify(err error, took time.Duration) CallStats {
	deadline := c.options.Deadline
	switch {
	case c.resolved != nil && c.resolved.Committed:
		return CallStats{Unknown: 1, UnknownCommitted: 1}
	case c.resolved != nil:
		return CallStats{Unknown: 1}
	case err == nil && (deadline == 0 || took <= deadline):
		return CallStats{InTime: 1}
	case deadline == 0 || errors.Is(err, clerk.ErrOutcomeUnknown):
		return CallStats{}
	case errors.Is(err, clerk.ErrOverloaded):
		return CallStats{Refused: 1}
	case err == nil || errors.Is(err, context.DeadlineExceeded) && took >= deadline:
		return CallStats{Late: 1}
	default:
		return CallStats{}
	}
}

// resolve looks up an unknown outcome. If the transaction committed, resolve adds it to the history and returns nil, so
// that the workload counts its effect.
func (c *caller) resolve(ctx context.Context, unknown *clerk.UnknownError) error {
	c.answered = time.Now()
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), operationTimeout)
	defer cancel()
	defer context.AfterFunc(c.running, cancel)()
	outcome, err := c.clerk.Outcome(ctx, unknown.Attempt)
	if err != nil {
		return fmt.Errorf("%w; that failed too: %w", unknown, err)
	}
	c.resolved = &outcome
	if !outcome.Committed {
		return unknown
	}
	commit := c.undecided
	commit.Attempt, commit.Answered = outcome.Attempt, c.history.Now()
	commit.Writes = txn.WritesAt(commit.Writes, outcome.Attempt.TS)
	c.history.Committed(commit)
	return nil
}

// countCall records how a call ended. done records the time of those that succeeded in time, and countCall that of the
// others, because the clerk reports the parts of every call.
func (t *timeline) countCall(due, begun, now time.Time, call CallStats) activity {
	t.mu.Lock()
	defer t.mu.Unlock()
	if !t.measures(due, now) {
		return activity{}
	}
	// Only the arrivals of an open loop are independent of how long the calls take.
	if (t.isOpenLoop && !due.Before(t.began)) || (!t.isOpenLoop && t.isMeasuring()) {
		t.calls.add(call)
	}
	if call.InTime+call.Dropped > 0 {
		return activity{}
	}
	return activity{busy: t.recordTime(due, begun, now)}
}
