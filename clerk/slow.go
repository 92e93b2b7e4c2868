package clerk

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync/atomic"
	"time"

	"github.com/viewline/viewline/internal/env"
	"github.com/viewline/viewline/txn"
	"github.com/viewline/viewline/txn/commit"
)

// slowLinesMax is how many slow calls of Update a clerk logs in a minute.
const slowLinesMax = 10

// stage is what a call of Update spends time on, besides its function.
type stage uint8

const (
	stageReads     stage = iota
	stageTurn            // reads that had to wait for others that change the same objects
	stagePauses          // between two runs
	stageTimestamp       // it is a part of stageCommit
	stageCommit
	stageCount
)

// course is how a call of Update went. It is nil if slow calls are not logged.
type course struct {
	env   env.Env
	began time.Time
	// spent is atomic because a goroutine that the function has left behind may still read.
	spent     [stageCount]atomic.Int64
	runs      int
	attempts  uint32                    // of all runs
	conflicts [txn.ReasonMax + 1]uint32 // runs that ended with a conflict, by its reason
	newest    txn.Attempt
	refusal   txn.Verdict // the last one, of any attempt
}

func (c *Clerk) newCourse(ctx context.Context) *course {
	if c.options.SlowUpdate < 0 || !c.options.Logger.Enabled(ctx, slog.LevelInfo) {
		return nil
	}
	return &course{env: c.env, began: c.env.Now()}
}

// now returns the start of a stage, for spend.
func (s *course) now() (now time.Time) {
	if s != nil {
		now = s.env.Now()
	}
	return now
}

func (s *course) spend(on stage, since time.Time) {
	if s != nil {
		s.spent[on].Add(int64(s.env.Now().Sub(since)))
	}
}

// read notes the time of a read. A shard that lets a read wait for its turn gives it a timestamp.
func (s *course) read(parts []*part, since time.Time) {
	on := stageReads
	for _, p := range parts {
		if p.response.GetRead().GetTimestamp() != 0 {
			on = stageTurn
		}
	}
	s.spend(on, since)
}

// tried notes a commit's answer. refusal is the last one that its shards sent, or nil.
func (s *course) tried(outcome commit.Outcome, refusal *txn.Verdict) {
	if s == nil {
		return
	}
	s.newest = outcome.Attempt
	s.attempts += outcome.Attempt.Number
	if outcome.Kind == commit.Aborted && outcome.Verdict.Reason != txn.ReasonNone {
		refusal = &outcome.Verdict // the one that decided
	}
	if refusal != nil {
		s.refusal = *refusal
	}
}

// ran notes the end of a run of the function.
func (s *course) ran(conflict *AbortedError) {
	if s == nil {
		return
	}
	s.runs++
	if conflict != nil {
		s.conflicts[min(conflict.Verdict.Reason, txn.ReasonMax)]++
	}
}

// logIfSlow logs a call of Update that took longer than Options.SlowUpdate.
func (c *Clerk) logIfSlow(ctx context.Context, s *course, err error) {
	if s == nil {
		return
	}
	now := c.env.Now()
	took := now.Sub(s.began)
	if took <= c.options.SlowUpdate {
		return
	}
	if suppressed, ok := c.slow.Allow(now, slowLinesMax); ok {
		attributes := s.describe(took, err)
		if suppressed > 0 {
			attributes = append(attributes, slog.Int("held_back", suppressed))
		}
		c.options.Logger.LogAttrs(ctx, slog.LevelInfo, "slow transaction", attributes...)
	}
}

func (s *course) describe(took time.Duration, err error) []slog.Attr {
	spent := func(on stage) time.Duration { return time.Duration(s.spent[on].Load()) }
	duration := func(name string, d time.Duration) slog.Attr {
		return slog.Duration(name, max(d, 0).Round(100*time.Microsecond))
	}
	attributes := []slog.Attr{
		duration("took", took),
		duration("function", took-spent(stageReads)-spent(stageTurn)-spent(stagePauses)-spent(stageCommit)),
		duration("reads", spent(stageReads)), duration("turn", spent(stageTurn)), duration("pauses", spent(stagePauses)),
		duration("timestamp", spent(stageTimestamp)), duration("commit", spent(stageCommit)-spent(stageTimestamp)),
		slog.String("result", resultOf(err)), slog.Int("runs", s.runs), slog.Uint64("attempts", uint64(s.attempts)),
	}
	if s.newest != (txn.Attempt{}) {
		attributes = append(attributes, slog.String("id", s.newest.String()))
	}
	var conflicts []string
	for reason, count := range s.conflicts {
		if count > 0 {
			conflicts = append(conflicts, fmt.Sprintf("%v: %d", txn.Reason(reason), count))
		}
	}
	if len(conflicts) > 0 {
		attributes = append(attributes, slog.String("conflicts", strings.Join(conflicts, ", ")))
	}
	if s.refusal.Status != txn.StatusUnknown {
		attributes = append(attributes, slog.String("last_refusal", refusalText(s.refusal)))
	}
	return attributes
}

// resultOf returns one word. The whole error may be long, and the caller has it.
func resultOf(err error) string {
	switch {
	case err == nil:
		return "committed"
	case errors.Is(err, ErrOutcomeUnknown):
		return "unknown"
	case errors.Is(err, ErrAborted):
		return "aborted"
	default:
		return "failed"
	}
}
