package lease

import (
	"bytes"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/base/env"
)

const (
	// watchDelay spares a short term the cost of a watch.
	watchDelay = 50 * time.Millisecond
	// watchRetry is the pause after a watch has failed, or has found no room.
	watchRetry = time.Second
	// holderWatchesMax leaves most of a clerk's watches to the program.
	holderWatchesMax = 1024
)

// holderWatches is the number of terms in this process that watch their key.
var holderWatches atomic.Int32

// watchKey ends the term when its key is deleted or replaced, and returns when the term has ended. A failed watch says
// nothing about the key, so it is only repeated; the renewals notice a loss meanwhile.
func (t *Term) watchKey() {
	for pause := watchDelay; env.Pause(t.ctx, pause); pause = watchRetry {
		if t.awaitOtherValue() { // rule: HolderWatches
			t.end(fmt.Errorf("%w: its key was deleted or replaced: %w", ErrLost, clerk.ErrCondition))
		}
	}
}

// awaitOtherValue reports whether it has seen that the key no longer has the term's value.
func (t *Term) awaitOtherValue() (isOther bool) {
	defer holderWatches.Add(-1)
	if holderWatches.Add(1) > holderWatchesMax {
		return false
	}
	_ = t.lease.observe(t.ctx, func(value []byte) bool {
		isOther = !bytes.Equal(value, t.value)
		return !isOther
	})
	return isOther
}

// abandonAfterMargin frees the lease of a lost term, of which a renewal may have committed without a response. A holder
// that could not renew has until the key's earliest expiry to stop its work.
func (t *Term) abandonAfterMargin() {
	if !errors.Is(t.failure, clerk.ErrCondition) && !errors.Is(t.failure, clerk.ErrClosed) { // rule: MarginAfterLoss
		expiry := t.deadline.Load().Add(t.lease.options.Lasts - t.validity())
		time.AfterFunc(time.Until(expiry), func() { t.abandon(nil) })
		return
	}
	t.abandon(nil)
}
