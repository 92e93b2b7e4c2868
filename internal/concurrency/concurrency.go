// Package concurrency lets a benchmark disable the mechanisms for hot keys, to measure what each contributes, or
// replace them with locks. The mode is a context value of Clerk.Update, because applications have no use for such an
// option. Validation is the same in every mode, so transactions of different modes may share a cluster. The package
// also lets the layers above the clerk say which keys they only read.
package concurrency

import "context"

// Mode selects the mechanisms that a transaction uses.
type Mode uint8

const (
	// Dependencies is the default: wait queues and commit dependencies.
	Dependencies Mode = iota
	// Queues uses wait queues, but a commit waits for the decisions of the writers that it has read from.
	Queues
	// OCC uses neither: after a conflict, the transaction backs off and runs again.
	OCC
	// NoWait is two-phase locking, in which a transaction backs off and runs again if a lock is taken.
	NoWait
	// WaitDie is NoWait, except that a transaction waits for the locks of younger ones.
	WaitDie
)

type modeKey struct{}

// With returns a context in which calls of Update use the mode.
func With(ctx context.Context, mode Mode) context.Context {
	return context.WithValue(ctx, modeKey{}, mode)
}

// Of returns the mode that was passed to With, or the default.
func Of(ctx context.Context) Mode {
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
