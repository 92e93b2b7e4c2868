package bench

import (
	"context"
	"time"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/base/env"
	"github.com/viewline/viewline/internal/parts/route"
)

type offsetClock struct {
	env.Env
	offset time.Duration
}

func (c offsetClock) Now() time.Time { return c.Env.Now().Add(c.offset) }

// OffsetTarget returns an unmetered target whose clerks and recorder have a wrong clock. The deadlines of contexts keep
// the real one, so a positive offset must be well below the timeouts.
func OffsetTarget(options clerk.Options, offset time.Duration) Target {
	clock := offsetClock{env.Machine(), offset}
	return Target{
		clock: clock,
		Meter: func(context.Context) (Cost, error) { return Cost{}, nil },
		Dial: func(ctx context.Context, hooks clerk.Hooks) (*clerk.Clerk, error) {
			routing := route.Options{Coordinators: options.Coordinators, Dial: options.DialOptions, Env: clock}
			router, err := route.Open(ctx, routing)
			if err != nil {
				return nil, err
			}
			return clerk.Dial(route.With(ctx, router), clerk.Options{Hooks: hooks})
		},
	}
}
