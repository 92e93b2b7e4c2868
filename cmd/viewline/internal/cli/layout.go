package cli

import (
	"context"
	"errors"
	"fmt"

	"github.com/spf13/pflag"

	"github.com/viewline/viewline/internal/admin/operator/storelayout"
	"github.com/viewline/viewline/internal/node/config"
	"github.com/viewline/viewline/internal/node/provision"
)

// AddLayoutFlags adds the flags that describe a new store, and returns their names.
func AddLayoutFlags(flags *pflag.FlagSet, layout *provision.StoreLayout) []string {
	flags.IntVar(&layout.Shards, "shards", 1, "number of shards of a new cluster")
	flags.StringVar(&layout.Backend, "backend", config.BackendVR, "replication backend of a new cluster: vr or raft")
	flags.StringVar(&layout.Log, "log", "", "log store of a new cluster: wal or bbolt (default: wal)")
	flags.StringVar(&layout.Placement, "placement", config.PlacementHash,
		"key placement of a new cluster: hash, hashtag or range")
	flags.StringArrayVar(&layout.Splits, "split", nil,
		"with --placement range: a key at which a range begins; repeat it for each shard after the first")
	// Other commands read these variables, which must not change a new store.
	names := []string{"shards", "backend", "log", "placement", "split"}
	CommandLineOnly(flags, names...)
	return names
}

// ParseLayout returns the layout that the values of AddLayoutFlags describe.
func (a *App) ParseLayout(layout provision.StoreLayout) (_ provision.StoreLayout, err error) {
	if layout.Shards < 1 {
		return layout, Usagef("--shards must be from 1 to %d", config.ShardsMax)
	}
	if layout.Splits, err = a.KeyFormat.ParseKeys(layout.Splits...); err != nil {
		return layout, fmt.Errorf("--split: %w", err)
	}
	config.NormalizeKeywords(&layout.Backend, &layout.Durability, &layout.Log, &layout.Placement)
	return layout, nil
}

// FetchLayout returns the layout of the running cluster. --timeout limits it.
func (a *App) FetchLayout(ctx context.Context) (*storelayout.Layout, error) {
	ctx, cancel := a.WithTimeout(ctx)
	defer cancel()
	router, err := a.openRouter(ctx)
	if err != nil {
		return nil, err
	}
	layout, err := storelayout.Fetch(ctx, router, a.DialOptions...)
	return layout, errors.Join(err, router.Close())
}
