package callopt

import (
	"context"
	"time"
)

// Schedule describes a call of Update that a server makes for a remote client, whose own call spans several requests.
type Schedule struct {
	// Began is when the client's call began, which decides its place in the wait queues. Zero means now.
	Began time.Time
	// FirstRun is the duration of a run that the client has made before, or 0. The first turn then covers it.
	FirstRun time.Duration
	// Deadline replaces the context's deadline in the decision to refuse the call. Its result may change during the
	// call, and is zero if there is no deadline. Any goroutine may call it.
	Deadline func() time.Time
	// ExcludesFunction is set if the client's function extends the deadline by its own duration.
	ExcludesFunction bool
	// IsConflict, if it is set, reports whether an error of the function means that the client's reads are stale.
	IsConflict func(error) bool
}

type scheduleKey struct{}

// WithSchedule returns a context in which a call of Update follows the schedule.
func WithSchedule(ctx context.Context, schedule Schedule) context.Context {
	return context.WithValue(ctx, scheduleKey{}, schedule)
}

// ScheduleOf returns the schedule that was passed to WithSchedule, or the zero Schedule.
func ScheduleOf(ctx context.Context) Schedule {
	schedule, _ := ctx.Value(scheduleKey{}).(Schedule)
	return schedule
}
