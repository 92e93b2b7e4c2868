package callopt

import "context"

type contentKey struct{}

// WithUndecided returns a context in which a commit stores its content if its outcome is unknown. No hook reports
// those reads and writes, and a benchmark needs them to check its history if the transaction has committed. T is
// clerk.Committed, which this package cannot import.
func WithUndecided[T any](ctx context.Context, content *T) context.Context {
	return context.WithValue(ctx, contentKey{}, content)
}

// UndecidedOf returns the pointer that was passed to WithUndecided, or nil.
func UndecidedOf[T any](ctx context.Context) *T {
	content, _ := ctx.Value(contentKey{}).(*T)
	return content
}
