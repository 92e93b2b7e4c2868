package gateway

import (
	"context"
	"errors"
	"strconv"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cmd/viewline/internal/linked"
	"github.com/viewline/viewline/cmd/viewline/internal/strictjson"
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
	if refusal, isRefused := errors.AsType[*linked.WriteError](err); isRefused {
		message := refusal.Error() + "; use its Go package, delete all of it, or make the request raw"
		return &apiError{Code: codeOperation, Message: message, Key: strictjson.Bytes(refusal.Key)}
	}
	return err
}
