package benchload

import (
	"context"
	"errors"
	"time"

	"github.com/viewline/viewline/clerk"
)

// errOptionsIgnored means that a DialFunc ignored the ClerkOptions of its context.
var errOptionsIgnored = errors.New("consistent reads, a concurrency mode and a backoff need " +
	"a build that has the option, and a target from bench.TargetOf or bench.StartCluster")

// DialFunc is the type of bench.Target.Dial.
type DialFunc func(context.Context, clerk.Hooks) (*clerk.Clerk, error)

// ClerkOptions are the fields of bench.Options that configure a clerk.
type ClerkOptions struct {
	ConsistentReads       bool
	Concurrency           string // empty for the default
	Backoff, BackoffLimit time.Duration
}

type dialRequest struct {
	options    ClerkOptions
	isAccepted bool
}

type dialRequestKey struct{}

// WithOptions returns a function that dials clerks with some options. They travel in the context, because the signature
// of dial is fixed. dial must accept them, so that no result claims an unused option.
func WithOptions(dial DialFunc, options ClerkOptions) DialFunc {
	if options == (ClerkOptions{}) {
		return dial
	}
	return func(ctx context.Context, hooks clerk.Hooks) (*clerk.Clerk, error) {
		request := &dialRequest{options: options}
		c, err := dial(context.WithValue(ctx, dialRequestKey{}, request), hooks)
		if err == nil && !request.isAccepted {
			return nil, errors.Join(errOptionsIgnored, c.Close())
		}
		return c, err
	}
}

// AcceptOptions returns the options that the calling DialFunc must set, and records that it will.
func AcceptOptions(ctx context.Context) ClerkOptions {
	request, found := ctx.Value(dialRequestKey{}).(*dialRequest)
	if !found {
		return ClerkOptions{}
	}
	request.isAccepted = true
	return request.options
}
