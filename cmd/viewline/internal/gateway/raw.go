package gateway

import (
	"context"
	"errors"
	"strconv"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cmd/viewline/internal/linked"
)

// isRaw returns the query parameter raw.
func (c *call) isRaw() (bool, error) {
	if !c.query.Has("raw") {
		return false, nil
	}
	isRaw, err := strconv.ParseBool(c.query.Get("raw"))
	if err != nil {
		return false, errorf(codeInvalid, "raw must be true or false")
	}
	return isRaw, nil
}

// checkLinked refuses writes to an existing table or tree, unless they are raw. The refusal depends on the data, so the
// request must return it from its transaction, where an idempotency record takes precedence.
func (c *call) checkLinked(ctx context.Context, isRaw bool, written []string, deleted ...clerk.Range) error {
	if isRaw {
		return nil
	}
	err := linked.CheckWrites(ctx, c.clerk, written, deleted...)
	refusal, isRefused := errors.AsType[*linked.WriteError](err)
	if !isRefused {
		return err
	}
	values, err := c.clerk.GetMulti(ctx, refusal.Key) // clients expect the key and the value with this code
	if err != nil {
		return err
	}
	const advice = "; use its Go package, delete all of it, or make the request raw"
	failure := &apiError{Code: codeOperation, Message: refusal.Error() + advice}
	failure.setKey(refusal.Key, values[0])
	return failure
}
