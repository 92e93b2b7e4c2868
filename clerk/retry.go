package clerk

import (
	"context"
	"errors"
	"slices"
)

// CanRetry reports whether repeating a failed transaction or read is safe, and may succeed. That holds after a
// conflict, an overload, an outage or a timeout, as long as ctx has not ended. Pass the context that bounds all
// attempts.
//
// It is false for an unknown outcome, which needs Outcome; for a failed condition or atomic operation; for an exceeded
// limit or another error that needs a change; and for the program's own errors. If a call consists of several
// transactions, its error describes only the last one.
func CanRetry(ctx context.Context, err error) bool {
	if ctx.Err() != nil || matchesAny(err, ErrOutcomeUnknown, ErrOutcomeForgotten) {
		return false
	}
	aborted, isAborted := errors.AsType[*AbortedError](err)
	if !isAborted {
		return isOutage(err)
	}
	return aborted.Cause == nil || isOutage(aborted.Cause) ||
		matchesAny(aborted.Cause, context.Canceled, context.DeadlineExceeded)
}

// isOutage reports whether the cluster could not serve a request now, but may later.
func isOutage(err error) bool {
	return matchesAny(err, ErrUnavailable, ErrOverloaded) && !matchesAny(err, ErrWrongCluster, ErrNoCoordinator)
}

func matchesAny(err error, targets ...error) bool {
	return slices.ContainsFunc(targets, func(target error) bool { return errors.Is(err, target) })
}
