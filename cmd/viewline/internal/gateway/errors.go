package gateway

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"time"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cmd/viewline/internal/strictjson"
	"github.com/viewline/viewline/txn"
)

// code identifies a kind of error in the API.
type code string

const (
	codePending         code = "pending"
	codeInvalid         code = "invalid"
	codeUnauthenticated code = "unauthenticated"
	codeDenied          code = "denied"
	codeForeignOrigin   code = "foreign_origin"
	codeNotFound        code = "not_found"
	codeUnknownPath     code = "unknown_path"
	codeMethod          code = "method_not_allowed"
	codeIncomplete      code = "incomplete_request"
	codeConflict        code = "conflict"
	codeTooOld          code = "snapshot_too_old"
	codeCondition       code = "condition_failed"
	codeLimit           code = "limit_exceeded"
	codeOperation       code = "operation_failed"
	codeBounds          code = "out_of_bounds"
	codeKeyReused       code = "idempotency_key_reused"
	codeOverloaded      code = "overloaded"
	codeInternal        code = "internal"
	codeUpgrade         code = "upgrade_required"
	codeUnavailable     code = "unavailable"
	codeOutcomeUnknown  code = "outcome_unknown"
	codeMemory          code = "out_of_memory"
	codeDiskFull        code = "disk_full"
)

// errorClass maps a code to its status, and to the clerk's errors that cause it.
type errorClass struct {
	code   code
	status int
	causes []error
}

// errorClasses returns all classes. An error belongs to the first one that matches, and otherwise to the last.
func errorClasses() []errorClass {
	return []errorClass{
		{codePending, http.StatusAccepted, nil},
		{codeOutcomeUnknown, http.StatusGatewayTimeout, []error{clerk.ErrOutcomeUnknown, clerk.ErrOutcomeForgotten}},
		{codeUnauthenticated, http.StatusUnauthorized, []error{clerk.ErrUnauthenticated}},
		{codeDenied, http.StatusForbidden, []error{clerk.ErrDenied}},
		{codeForeignOrigin, http.StatusForbidden, nil},
		{codeNotFound, http.StatusNotFound, []error{clerk.ErrNotFound}},
		{codeUnknownPath, http.StatusNotFound, nil},
		{codeMethod, http.StatusMethodNotAllowed, nil},
		{codeIncomplete, http.StatusRequestTimeout, nil},
		{codeConflict, http.StatusConflict, nil},
		{codeTooOld, http.StatusGone, []error{clerk.ErrSnapshotTooOld}},
		{codeCondition, http.StatusPreconditionFailed, []error{clerk.ErrCondition}},
		{codeOperation, http.StatusUnprocessableEntity, []error{clerk.ErrUnfit}},
		{codeBounds, http.StatusUnprocessableEntity, []error{clerk.ErrBounds}},
		{codeKeyReused, http.StatusUnprocessableEntity, nil},
		{codeMemory, http.StatusInsufficientStorage, []error{txn.ErrMemory}},
		{codeDiskFull, http.StatusInsufficientStorage, []error{txn.ErrDiskFull}},
		{codeOverloaded, http.StatusTooManyRequests, []error{clerk.ErrOverloaded}},
		{codeLimit, http.StatusRequestEntityTooLarge, []error{txn.ErrLimit}},
		{codeInvalid, http.StatusBadRequest, []error{clerk.ErrScan, clerk.ErrWatch, clerk.ErrExpiry, clerk.ErrFutureTimestamp}},
		{codeUpgrade, http.StatusNotImplemented, []error{clerk.ErrUpgrade}},
		{codeUnavailable, http.StatusServiceUnavailable, []error{
			clerk.ErrUnavailable, clerk.ErrAborted, clerk.ErrClosed, clerk.ErrWatchStalled, clerk.ErrWrongCluster, context.DeadlineExceeded, context.Canceled,
		}},
		{codeInternal, http.StatusInternalServerError, nil},
	}
}

// apiError is the body of an error response.
type apiError struct {
	Code    code   `json:"code"`
	Message string `json:"message"`
	// Outcome is "not_applied" or "unknown".
	Outcome string `json:"outcome,omitempty"`
	// Final is set if the cluster has refused a clientCall because it cannot finish in time.
	Final bool `json:"final,omitzero"`
	// Turn is the token for the next run, after a conflict in a turn.
	Turn *readSet `json:"turn,omitempty"`
	// Key and Value describe a failed condition or operation. If Truncated is set, Value is only the value's start.
	Key       strictjson.Bytes `json:"key,omitzero"`
	Value     nullableBytes    `json:"value,omitzero"`
	Truncated bool             `json:"truncated,omitzero"`
}

// truncatedValueBytes limits the value in an idempotency record, and in a response for which there is no room.
const truncatedValueBytes = 1 << 10

func (e *apiError) truncateValue() {
	if len(e.Value.bytes) > truncatedValueBytes {
		e.Value.bytes, e.Truncated = e.Value.bytes[:truncatedValueBytes], true
	}
}

func (e *apiError) setKey(key string, found clerk.Value) {
	e.Key, e.Value = strictjson.Bytes(key), nullableBytes{set: true}
	if found.Present {
		e.Value.bytes = append(strictjson.Bytes{}, found.Bytes...)
	}
}

// conditionError returns the error of a condition that the gateway has evaluated.
func conditionError(key string, found clerk.Value, message string) error {
	failure := &apiError{Code: codeCondition, Message: message}
	failure.setKey(key, found)
	return failure
}

// Error returns the message.
func (e *apiError) Error() string { return e.Message }

func errorf(c code, format string, arguments ...any) error {
	return &apiError{Code: c, Message: fmt.Sprintf(format, arguments...)}
}

// copyError is an error that other copies of the request may not get, whatever its code.
type copyError struct{ error }

// Unwrap returns the error.
func (e copyError) Unwrap() error { return e.error }

// uncommittedError is an error of a request whose idempotency key is known to have no record of a commit.
type uncommittedError struct{ error }

// Unwrap returns the error.
func (e uncommittedError) Unwrap() error { return e.error }

// refusef returns the error for a request that another gateway may accept, because that is newer, has other settings,
// or gets the request with other headers.
func refusef(format string, arguments ...any) error {
	return copyError{errorf(codeInvalid, format, arguments...)}
}

func isConflict(err error) bool {
	own, ok := errors.AsType[*apiError](err)
	return ok && own.Code == codeConflict
}

// classify returns the API's form of an error, without the outcome, and its status.
func classify(err error) (result apiError, status int) {
	var own *apiError
	errors.As(err, &own)
	for _, class := range errorClasses() {
		result, status = apiError{Code: class.code, Message: err.Error()}, class.status
		matches := own != nil && own.Code == class.code
		for _, cause := range class.causes {
			matches = matches || errors.Is(err, cause)
		}
		if matches {
			break
		}
	}
	if own != nil && own.Code == result.Code {
		result.Key, result.Value, result.Truncated = own.Key, own.Value, own.Truncated
	} else if failed, ok := errors.AsType[*clerk.ConditionError](err); ok {
		result.setKey(failed.OID, failed.Found)
	} else if failed, ok := errors.AsType[*clerk.UnfitError](err); ok {
		result.setKey(failed.OID, clerk.Value{Present: true, Bytes: failed.Found})
	} else if failed, ok := errors.AsType[*clerk.BoundsError](err); ok {
		result.setKey(failed.OID, clerk.Value{Present: true, Bytes: strconv.AppendInt(nil, failed.Sum, 10)})
	}
	return result, status
}

// mayCommit reports whether a request that has failed may have committed, or may still commit. With an idempotency key,
// that covers all its copies, and every earlier request with the key.
func (c *call) mayCommit(err error, failure code) bool {
	unchecked := c.r.Header[idempotencyHeader] != nil && !errors.As(err, new(uncommittedError))
	return unchecked || c.copyMayCommit(err, failure)
}

// copyMayCommit is mayCommit without the different requests that have the same idempotency key.
func (c *call) copyMayCommit(err error, failure code) bool {
	switch method, path := c.r.Method, c.r.URL.Path; {
	case path == cancelPath: // whatever was wrong with it, the key is not cancelled
		return true
	case method == http.MethodGet, method == http.MethodHead, path == "/v1/read", path == "/v1/release":
		return false
	case c.r.Header[idempotencyHeader] == nil:
		return failure == codeOutcomeUnknown || failure == codeInternal
	case errors.As(err, new(copyError)):
		return true
	default: // these follow from the key's record, from a used token, or from the request's own bytes
		return !failure.rejects() && failure != codeKeyReused && failure != codeInvalid
	}
}

// describe returns the body and the status of the response to an error.
func (c *call) describe(err error) (apiError, int) {
	body, status := classify(err)
	body.Outcome = "not_applied"
	if c.mayCommit(err, body.Code) {
		body.Outcome = "unknown"
	}
	hasAllTime := c.client != nil && c.r.Method == http.MethodPost // /v1/keys waits only for Options.Timeout
	body.Final = hasAllTime && body.Code == codeOverloaded && errors.Is(err, context.DeadlineExceeded)
	if body.Code == codeInternal {
		c.options.Logger.Error("HTTP request failed", "method", c.r.Method, "error", err)
	}
	return body, status
}

// quietConflictsMax is the number of conflicts per minute that cause no warning.
const quietConflictsMax = 100

// noteConflict warns of frequent conflicts. Outside a turn, only the gateway sees them.
func (g *Gateway) noteConflict(message string) {
	if _, quiet := g.conflicts.Allow(time.Now(), quietConflictsMax); quiet {
		return
	}
	if _, due := g.conflictWarnings.Allow(time.Now(), 1); due {
		g.options.Logger.Warn("many commits conflict; use atomic operations on hot keys", "example", message)
	}
}

func (c *call) sendError(err error) {
	body, status := c.describe(err)
	switch status {
	case http.StatusConflict:
		body.Turn = c.parkTurn()
		c.noteConflict(body.Message)
	case http.StatusUnauthorized:
		c.w.Header().Set("WWW-Authenticate", "Bearer")
	case http.StatusTooManyRequests, http.StatusServiceUnavailable:
		c.w.Header().Set("Retry-After", "1")
	}
	if c.reserve(body.Value.bytes.EncodedSize()) != nil {
		body.truncateValue()
	}
	_ = c.sendJSON(status, body) // an apiError always encodes
}
