package clerk

import (
	"context"
	"sync"
	"time"

	"github.com/viewline/viewline/internal/base/env"
)

// Commits that share a slow link can together need longer than the shards grant, although each alone would arrive in
// time. They fail together, so their retries would too. Such a retry therefore needs the clerk's link token.

// linkToken admits one attempt at a time. The channel holds the token while it is free.
type linkToken chan struct{}

func newLinkToken() linkToken {
	token := make(linkToken, 1)
	token <- struct{}{}
	return token
}

// take waits for the token, and returns nil if ctx ends first. The hold expires after the limit, so that an attempt at
// a hung shard does not block the others.
func (t linkToken) take(ctx context.Context, e env.Env, limit time.Duration) *linkHold {
	if _, ok := env.Receive(ctx, e, t); !ok {
		return nil
	}
	giveBack := sync.OnceFunc(func() { env.Notify(t) })
	return &linkHold{giveBack: giveBack, expiry: e.AfterFunc(limit, giveBack)}
}

// linkHold is one use of a linkToken.
type linkHold struct {
	giveBack func()
	expiry   env.Timer
}

// release returns the token. It does nothing if the hold is nil or has ended.
func (h *linkHold) release() {
	if h != nil {
		h.expiry.Stop()
		h.giveBack()
	}
}

// releaseOnArrival releases a hold once no prepare of the call is in flight.
func (call *commitCall) releaseOnArrival(hold *linkHold) {
	if hold == nil {
		return
	}
	call.mu.Lock()
	defer call.mu.Unlock()
	call.hold = hold
	if len(call.prepares) == 0 {
		hold.release()
	}
}
