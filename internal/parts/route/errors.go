package route

import (
	"errors"
	"fmt"

	"github.com/viewline/viewline/internal/parts/wire"
	pb "github.com/viewline/viewline/proto/viewline/v1"
)

// ErrOptions matches every error of Options.Validate.
var ErrOptions = errors.New("route: bad options")

// Errors of a request. Certain is true for all of them except ErrOutcomeUnknown. An ErrOutcomeUnknown may also
// match one of the others, which then gives the reason.
var (
	// ErrOutcomeUnknown: the request may have had an effect, or may have one later.
	ErrOutcomeUnknown = errors.New("route: outcome unknown")
	// ErrClosed: the Router is closed.
	ErrClosed = errors.New("route: closed")
	// ErrDeadline: the request's deadline has passed.
	ErrDeadline = errors.New("route: deadline exceeded")
	// ErrOverloaded: too many requests are waiting, here or at the server.
	ErrOverloaded = errors.New("route: overloaded")
	// ErrFull: the node accepts no more clients, or no more waiting requests of this one. It is also an ErrOverloaded.
	ErrFull error = fullError{}
	// ErrUnavailable: no replica serves the group at the moment.
	ErrUnavailable = errors.New("route: unavailable")
	// ErrNotPrimary: the replica is not the primary of its group.
	ErrNotPrimary = errors.New("route: not the primary")
	// ErrNotConnected: the node could not be reached, so the request was not sent.
	ErrNotConnected = errors.New("route: not connected")
	// ErrUnknownGroup: the map has no such group, or the node has no replica of it.
	ErrUnknownGroup = errors.New("route: unknown group")
	// ErrWrongShard: the shard does not serve a slot of the request.
	ErrWrongShard = errors.New("route: wrong shard")
	// ErrWrongCluster: the server belongs to another cluster.
	ErrWrongCluster = errors.New("route: wrong cluster")
	// ErrNoMap: a replica of the coordinator responds, but its group has not started yet, or has lost its state.
	ErrNoMap = errors.New("the coordinator is running, but has no shard map")
	// ErrNoCoordinator: a server responds at every coordinator address, but none is a coordinator.
	ErrNoCoordinator = errors.New("route: no address belongs to a coordinator")
	// ErrFutureTimestamp: the shard does not know that this timestamp was issued.
	ErrFutureTimestamp = errors.New("route: future timestamp")
	// ErrSnapshotTooOld: the snapshot lies below the shard's version horizon.
	ErrSnapshotTooOld = errors.New("route: snapshot too old")
	// ErrInvalidArgument: the request is invalid.
	ErrInvalidArgument = errors.New("route: invalid argument")
	// ErrLimit: the request exceeds a limit, which is named in the *Error.
	ErrLimit = errors.New("route: limit exceeded")
	// ErrVersion: the server does not support this version of the wire format.
	ErrVersion = errors.New("route: unsupported wire version")
	// ErrDenied: the caller may not do that.
	ErrDenied = errors.New("route: denied")
	// ErrStale: what the request was based on has changed.
	ErrStale = errors.New("route: out of date")
	// ErrInternal: the server failed for an unknown reason.
	ErrInternal = errors.New("route: internal error of the server")
)

type fullError struct{}

func (fullError) Error() string        { return "route: the node has reached its stream limit" }
func (fullError) Is(target error) bool { return target == ErrOverloaded }

// Error is an error response of a server.
type Error struct {
	Code    pb.Code
	Message string
	// PrimaryAddress, Epoch and View are what the responding replica knows about its group. The address may be empty.
	PrimaryAddress string
	Epoch          uint64
	View           uint64
	// LimitName, Limit and Actual describe an exceeded limit, for CODE_LIMIT.
	LimitName string
	Limit     uint64
	Actual    uint64
	// Unauthenticated is set for CODE_DENIED if the caller's token or certificate is not valid.
	Unauthenticated bool
}

// Error returns the meaning of the code and the server's message.
func (e *Error) Error() string {
	text := e.sentinel().Error()
	if e.LimitName != "" {
		text += fmt.Sprintf(": %s is %d, the limit is %d", e.LimitName, e.Actual, e.Limit)
	}
	if e.Message != "" {
		text += ": " + e.Message
	}
	return text
}

// Is reports whether target is the sentinel of the error's code. CODE_INTERNAL matches both ErrInternal and
// ErrOutcomeUnknown, and the limit of waiting requests also ErrFull.
func (e *Error) Is(target error) bool {
	if target == ErrFull {
		return e.LimitName == wire.ParkedLimit
	}
	return target == e.sentinel() || target == ErrOutcomeUnknown && e.Code == pb.Code_CODE_INTERNAL
}

var sentinels = map[pb.Code]error{
	pb.Code_CODE_NOT_PRIMARY: ErrNotPrimary, pb.Code_CODE_OVERLOADED: ErrOverloaded, pb.Code_CODE_WRONG_SHARD: ErrWrongShard,
	pb.Code_CODE_WRONG_CLUSTER: ErrWrongCluster, pb.Code_CODE_FUTURE_TIMESTAMP: ErrFutureTimestamp,
	pb.Code_CODE_SNAPSHOT_TOO_OLD: ErrSnapshotTooOld, pb.Code_CODE_INVALID_ARGUMENT: ErrInvalidArgument, pb.Code_CODE_LIMIT: ErrLimit,
	pb.Code_CODE_UNAVAILABLE: ErrUnavailable, pb.Code_CODE_DEADLINE: ErrDeadline, pb.Code_CODE_INTERNAL: ErrInternal,
	pb.Code_CODE_VERSION: ErrVersion, pb.Code_CODE_UNKNOWN_GROUP: ErrUnknownGroup,
	pb.Code_CODE_DENIED: ErrDenied, pb.Code_CODE_STALE: ErrStale,
}

// sentinel returns the error for the code. An unrecognised code may mean anything, so its outcome counts as
// unknown.
func (e *Error) sentinel() error {
	if known := sentinels[e.Code]; known != nil {
		return known
	}
	return ErrOutcomeUnknown
}

// Certain reports whether an error of Send or Do means that the request had no effect and never will. It returns
// false for nil.
func Certain(err error) bool {
	return err != nil && !errors.Is(err, ErrOutcomeUnknown)
}

// serverError converts an error of the wire format to an *Error.
func serverError(e *pb.Error) *Error {
	return &Error{
		Code: e.GetCode(), Message: e.GetMessage(), PrimaryAddress: e.GetPrimaryAddress(), Epoch: e.GetEpoch(), View: e.GetView(),
		LimitName: e.GetLimitName(), Limit: e.GetLimit(), Actual: e.GetActual(),
		Unauthenticated: e.GetUnauthenticated(),
	}
}

// noResponseError is the ErrOutcomeUnknown of a read-only request. It has its own text, because users associate
// "outcome unknown" with commits.
type noResponseError struct{}

func (noResponseError) Error() string        { return "route: no response" }
func (noResponseError) Is(target error) bool { return target == ErrOutcomeUnknown }

// unknown marks an error after which the outcome is unknown.
func unknown(err error) error {
	if err == nil || errors.Is(err, ErrOutcomeUnknown) {
		return err
	}
	return unknownError{err}
}

type unknownError struct{ cause error }

func (e unknownError) Error() string   { return fmt.Sprintf("%v: %v", ErrOutcomeUnknown, e.cause) }
func (e unknownError) Unwrap() []error { return []error{ErrOutcomeUnknown, e.cause} }

// WithoutOutcome returns the error of a request that can have no effect, without calling its outcome unknown.
func WithoutOutcome(err error) error {
	if wrapped, ok := errors.AsType[unknownError](err); ok {
		return wrapped.cause
	}
	return err
}
