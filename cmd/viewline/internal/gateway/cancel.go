package gateway

import (
	"net/http"

	"github.com/viewline/viewline/internal/parts/callopt"
)

// A refusal, such as an overload or a missing grant, is not recorded, because clients retry it with the same
// idempotency key. So it says nothing about other copies of the request. A client that gives up cancels the key: it
// fills the key's record, after which no copy can commit.

const (
	cancelPath = "/v1/cancel"
	// cancelledRequest is the Request of a cancelled key's record. No request has this fingerprint.
	cancelledRequest = "cancelled"
	// cancelClerksMax is the number of clerks that cancellations may add to a full pool.
	cancelClerksMax = 64
)

// cancel succeeds if no request with the idempotency key has committed, and none will. It must work during the overload
// that caused it, so it buffers no body, and like a renewal it does not queue behind new transactions. The limit
// on connections bounds this extra load.
func (c *call) cancel() error {
	slot, err := c.recordSlot()
	if err != nil {
		return err
	}
	ctx, cancel := c.withTimeout()
	defer cancel()
	earlier, at, err := c.once(callopt.MarkRenewal(ctx), slot, record{Request: cancelledRequest}, doNothing)
	if err == nil && earlier.isCommit() {
		err = errorf(codeKeyReused, "a request with this %s has committed; repeat yours to get its result",
			idempotencyHeader)
	}
	if err != nil {
		return err
	}
	return c.sendJSON(http.StatusOK, commitResponse{At: at})
}
