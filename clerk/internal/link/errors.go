package link

import (
	"context"
	"errors"
	"fmt"

	"github.com/viewline/viewline/internal/base/ctxerr"
	"github.com/viewline/viewline/internal/parts/route"
	pb "github.com/viewline/viewline/proto/viewline/v1"
	"github.com/viewline/viewline/txn"
)

// The errors of requests. Package clerk exports and documents them.
var (
	ErrUnavailable     = errors.New("clerk: unavailable")
	ErrOverloaded      = errors.New("clerk: overloaded")
	ErrSnapshotTooOld  = errors.New("clerk: snapshot too old")
	ErrUpgrade         = errors.New("clerk: the cluster needs an upgrade")
	ErrDenied          = errors.New("clerk: denied")
	ErrUnauthenticated = fmt.Errorf("%w: unauthenticated", ErrDenied)
	ErrClosed          = errors.New("clerk: closed")
	ErrRefused         = errors.New("clerk: refused by the server")
)

// Unavailable returns the error of a request that has got no response.
func (l *Link) Unavailable(ctx context.Context, err error) error {
	if l.Closed.Load() {
		return ErrClosed
	}
	if errors.Is(err, route.ErrDenied) || errors.Is(err, route.ErrVersion) { // the node did respond
		return ClientError(err)
	}
	if cause := ctxerr.Cause(ctx); cause != nil && !errors.Is(err, cause) {
		return fmt.Errorf("%w: %w (last: %w)", ErrUnavailable, cause, WrapOverload(err))
	}
	return fmt.Errorf("%w: %w", ErrUnavailable, WrapOverload(err))
}

// WrapOverload adds ErrOverloaded to an overload error of the router.
func WrapOverload(err error) error {
	if errors.Is(err, route.ErrOverloaded) {
		return fmt.Errorf("%w: %w", ErrOverloaded, err)
	}
	return err
}

// DeniedError converts a server error with CODE_DENIED.
func DeniedError(refusal *route.Error) error {
	if refusal.Unauthenticated {
		return fmt.Errorf("%w: %s", ErrUnauthenticated, refusal.Message)
	}
	return fmt.Errorf("%w: %s", ErrDenied, refusal.Message)
}

// ClientError converts a non-retryable error of the router into an error of the clerk.
func ClientError(err error) error {
	var refusal *route.Error
	switch {
	case errors.Is(err, route.ErrClosed):
		return ErrClosed
	case !errors.As(err, &refusal), errors.Is(err, route.ErrFull):
		return fmt.Errorf("%w: %w", ErrUnavailable, WrapOverload(err))
	case refusal.Code == pb.Code_CODE_SNAPSHOT_TOO_OLD && refusal.LimitName != "":
		limit := &txn.LimitError{Name: refusal.LimitName, Limit: refusal.Limit, Actual: refusal.Actual}
		return fmt.Errorf("%w: %w", ErrSnapshotTooOld, limit)
	case refusal.Code == pb.Code_CODE_SNAPSHOT_TOO_OLD:
		return fmt.Errorf("%w: %w", ErrSnapshotTooOld, err)
	case refusal.Code == pb.Code_CODE_VERSION:
		return fmt.Errorf("%w: %s", ErrUpgrade, refusal.Message)
	case refusal.Code == pb.Code_CODE_LIMIT:
		return &txn.LimitError{Name: refusal.LimitName, Limit: refusal.Limit, Actual: refusal.Actual}
	case refusal.Code == pb.Code_CODE_DENIED:
		return DeniedError(refusal)
	default:
		return fmt.Errorf("%w: %w", ErrRefused, err)
	}
}

// A call with a deadline waits in two places: for admission before its first request (route.Router.Admit), and for its
// turn at a hot key. One rule ends both waits: the call leaves when the remaining time is just enough for its work. It
// has sent no commit then, or that was rejected, so it certainly had no effect.

// RefusalError is the ErrOverloaded of a call that could not have finished before its deadline. It also matches
// context.DeadlineExceeded, which such a call would otherwise have returned a little later.
type RefusalError struct {
	Reason error
	// HotKey is the key for which it waited, if a shard has named one.
	HotKey string
	// unavailable wraps it in ErrUnavailable, for a read. An overloaded client cannot afford fmt.Errorf for that.
	unavailable bool
}

func (e RefusalError) Error() string {
	text := fmt.Sprintf("%v: %v; try again later, or allow more time", ErrOverloaded, e.Reason)
	if e.unavailable {
		return fmt.Sprintf("%v: %v", ErrUnavailable, text)
	}
	return text
}

// Is reports which errors a refusal matches.
func (e RefusalError) Is(target error) bool {
	return target == ErrOverloaded || target == context.DeadlineExceeded || (e.unavailable && target == ErrUnavailable)
}

// ReadError converts the error of a wait to that of a read.
func (l *Link) ReadError(ctx context.Context, err error) error {
	if refusal, refused := errors.AsType[RefusalError](err); refused {
		refusal.unavailable = true
		return refusal
	}
	return l.Unavailable(ctx, err)
}

// RanOutOfTime reports whether a call has failed because its context has ended, or would have.
func RanOutOfTime(ctx context.Context, err error) bool {
	_, refused := errors.AsType[RefusalError](err)
	return refused || (err != nil && ctx.Err() != nil)
}
