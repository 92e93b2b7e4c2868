package callopt

import "context"

// Mode is the concurrency control of a clerk: the value of clerk.Options.Concurrency, including those that only the
// benchmark uses. Validation is the same in every mode, so clerks of different modes may share a cluster.
type Mode uint8

const (
	// ModeOneState is the default: wait queues and commit dependencies, and every run sees one state.
	ModeOneState Mode = iota
	// ModeDependencies uses wait queues and commit dependencies. In it and in the modes below, only a run that commits
	// is certain to have seen one state.
	ModeDependencies
	// ModeQueues uses wait queues, but a commit waits for the decisions of the writers that it has read from.
	ModeQueues
	// ModeOCC uses neither: after a conflict, the transaction backs off and runs again.
	ModeOCC
	// ModeNoWait is two-phase locking, in which a transaction backs off and runs again if a lock is taken.
	ModeNoWait
	// ModeWaitDie is ModeNoWait, except that a transaction waits for the locks of younger ones.
	ModeWaitDie

	modeCount
)

// IsValid reports whether the mode is one of the constants.
func (m Mode) IsValid() bool { return m < modeCount }

// UsesLocks reports whether the mode is a form of two-phase locking.
func (m Mode) UsesLocks() bool { return m == ModeNoWait || m == ModeWaitDie }

type readOnlyKey struct{}

// WithReadOnly returns a context for a read whose keys with this prefix will not be written, even if the read has a
// write intent. The wait queues then need not guess. A wrong hint costs at most a retry.
func WithReadOnly(ctx context.Context, prefix string) context.Context {
	return context.WithValue(ctx, readOnlyKey{}, prefix)
}

// ReadOnly returns the prefix that was passed to WithReadOnly, or "".
func ReadOnly(ctx context.Context) string {
	prefix, _ := ctx.Value(readOnlyKey{}).(string)
	return prefix
}
