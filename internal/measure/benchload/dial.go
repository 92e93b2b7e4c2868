package benchload

import (
	"context"
	"errors"

	"github.com/viewline/viewline/clerk"
)

// errNoConsistentReads means that a DialFunc ignored the request for consistent reads.
var errNoConsistentReads = errors.New(
	"consistent reads need a build that has the option, and a target from bench.TargetOf or bench.StartCluster")

// DialFunc is the type of bench.Target.Dial.
type DialFunc func(context.Context, clerk.Hooks) (*clerk.Clerk, error)

type consistentReadsKey struct{}

// WithConsistentReads returns a function that dials clerks with Options.ConsistentReads. The request travels in the
// context, because the signature of dial is fixed. dial must accept it, so that no result claims an unused option.
func WithConsistentReads(dial DialFunc) DialFunc {
	return func(ctx context.Context, hooks clerk.Hooks) (*clerk.Clerk, error) {
		accepted := false
		c, err := dial(context.WithValue(ctx, consistentReadsKey{}, &accepted), hooks)
		if err == nil && !accepted {
			return nil, errors.Join(errNoConsistentReads, c.Close())
		}
		return c, err
	}
}

// AcceptConsistentReads reports whether the calling DialFunc must set the option, and records that it will.
func AcceptConsistentReads(ctx context.Context) bool {
	accepted, requested := ctx.Value(consistentReadsKey{}).(*bool)
	if requested {
		*accepted = true
	}
	return requested
}
