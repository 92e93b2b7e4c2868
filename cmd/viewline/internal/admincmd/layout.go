package admincmd

import (
	"context"
	"fmt"

	"github.com/viewline/viewline/internal/operator/storelayout"
)

// layoutForBackup returns the cluster's layout, or nil after a warning: a backup without it is better than none.
func (a *app) layoutForBackup(ctx context.Context) *storelayout.Layout {
	layout, err := a.FetchLayout(ctx)
	if err != nil && ctx.Err() == nil {
		fmt.Fprintf(a.Err, "warning: the backup will not record the backend, shards and placement: %v\n", err)
	}
	return layout
}

// warnOfOtherLayout warns unless the target of a restore is known to have the original's layout, which may be nil.
func (a *app) warnOfOtherLayout(target, original *storelayout.Layout) {
	if original == nil {
		fmt.Fprintf(a.Err, "note: the backup does not record the original's layout; the new store has %v\n", target)
		return
	}
	if target.Equal(original) {
		return
	}
	had := original.String()
	if had == target.String() {
		had = "other ranges"
	}
	fmt.Fprintf(a.Err, "warning: the new store has %v, but the original had %s\n", target, had)
	if target.Flags() != original.Flags() {
		fmt.Fprintf(a.Err, "  to reproduce the original, restore --into a new directory with: %s\n", original.Flags())
	}
	for _, advice := range original.Remainder() {
		fmt.Fprintf(a.Err, "  %s\n", advice)
	}
}
