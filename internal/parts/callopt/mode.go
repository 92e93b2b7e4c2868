package callopt

import "context"

// Mode selects the mechanisms for hot keys that a transaction uses. A benchmark disables them to measure what each
// contributes, or replaces them with locks. Validation is the same in every mode, so transactions of different modes
// may share a cluster.
type Mode uint8

const (
	// ModeDependencies is the default: wait queues and commit dependencies.
	ModeDependencies Mode = iota
	// ModeQueues uses wait queues, but a commit waits for the decisions of the writers that it has read from.
	ModeQueues
	// ModeOCC uses neither: after a conflict, the transaction backs off and runs again.
	ModeOCC
	// ModeNoWait is two-phase locking, in which a transaction backs off and runs again if a lock is taken.
	ModeNoWait
	// ModeWaitDie is ModeNoWait, except that a transaction waits for the locks of younger ones.
	ModeWaitDie
)

// UsesLocks reports whether the mode is a form of two-phase locking.
func (m Mode) UsesLocks() bool { return m == ModeNoWait || m == ModeWaitDie }

type modeKey struct{}

// WithMode returns a context in which calls of Update use the mode.
func WithMode(ctx context.Context, mode Mode) context.Context {
	return context.WithValue(ctx, modeKey{}, mode)
}

// ModeOf returns the mode that was passed to WithMode, or the default.
func ModeOf(ctx context.Context) Mode {
	mode, _ := ctx.Value(modeKey{}).(Mode)
	return mode
}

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
