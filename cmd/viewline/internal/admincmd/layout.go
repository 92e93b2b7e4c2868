package admincmd

import (
	"cmp"
	"context"
	"fmt"

	"github.com/spf13/pflag"

	"github.com/viewline/viewline/cmd/viewline/internal/cli"
	"github.com/viewline/viewline/internal/admin/backup"
	"github.com/viewline/viewline/internal/admin/operator/storelayout"
	"github.com/viewline/viewline/internal/base/text/keytext"
	"github.com/viewline/viewline/internal/node/config"
	"github.com/viewline/viewline/internal/node/provision"
)

// layoutForBackup returns the cluster's layout, or nil after a warning: a backup without it is better than none.
func (a *app) layoutForBackup(ctx context.Context) *storelayout.Layout {
	layout, err := a.FetchLayout(ctx)
	if err != nil && ctx.Err() == nil {
		fmt.Fprintf(a.Err, "warning: the backup will not record the backend, shards and placement: %v\n", err)
	}
	return layout
}

// addInheritedLayoutFlags is cli.AddLayoutFlags, but each zero value stands for that of the backup.
func addInheritedLayoutFlags(flags *pflag.FlagSet, layout *provision.StoreLayout) []string {
	names := cli.AddLayoutFlags(flags, layout)
	*layout = provision.StoreLayout{}
	for _, name := range []string{"shards", "backend", "placement"} {
		flags.Lookup(name).DefValue = "as recorded"
	}
	cli.AllowEmpty(flags, "backend", "as recorded")
	cli.Overridable(flags, "shards", "backend", "log", "placement") // the chart appends restore.extraArgs
	return names
}

// layoutOfNewStore returns the layout for restore --into: that of the flags, completed by the one that the backups
// record.
func (a *app) layoutOfNewStore(flags provision.StoreLayout, chain []backup.Backup) (provision.StoreLayout, error) {
	original := cmp.Or(backup.LayoutOf(chain), &storelayout.Layout{Shards: 1})
	layout := flags
	layout.Shards = cmp.Or(flags.Shards, 1)
	layout.Backend = cmp.Or(flags.Backend, original.Backend, config.BackendVR)
	layout.Placement = cmp.Or(flags.Placement, original.Placement, config.PlacementHash)
	layout, err := a.ParseLayout(layout)
	if err != nil || len(layout.Splits) > 0 { // the original's shards need not fit other ranges
		return layout, err
	}
	if layout.Placement != config.PlacementRange || len(original.Splits) == 0 {
		layout.Shards = cmp.Or(flags.Shards, original.Shards)
		return layout, nil
	}
	layout.Shards = cmp.Or(flags.Shards, original.InitialShards())
	for _, text := range original.Splits {
		split, err := keytext.Parse(text)
		if err != nil {
			return layout, fmt.Errorf("%w: the recorded layout: %w", backup.ErrDamaged, err)
		}
		layout.Splits = append(layout.Splits, split)
	}
	if err := layout.Validate(); err != nil {
		return layout, cli.WithHint(err, "the other flags default to the original's layout: "+original.Flags())
	}
	return layout, nil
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
