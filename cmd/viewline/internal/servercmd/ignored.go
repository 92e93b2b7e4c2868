package servercmd

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"sync"

	"github.com/viewline/viewline/internal/admin/operator/storelayout"
	"github.com/viewline/viewline/internal/node/provision"
	"github.com/viewline/viewline/internal/node/server"
)

// warnOfIgnoredFlags compares the explicit layout flags with a store that they have not created. That takes a cluster
// that serves, so it runs in the background until stop is called.
func (a *app) warnOfIgnoredFlags(ctx context.Context, f *clusterFlags, store *server.Store) (stop func()) {
	wanted, err := a.ParseLayout(f.layout)
	if err != nil || store.Created || !slices.ContainsFunc(f.layoutFlags, f.isExplicit) {
		return func() {}
	}
	ctx, cancel := context.WithCancel(ctx)
	var comparing sync.WaitGroup
	comparing.Go(func() {
		actual, err := store.Layout(ctx)
		if err != nil {
			return // the node is stopping
		}
		for _, warning := range ignoredFlags(wanted, actual, f.isExplicit) {
			fmt.Fprintf(a.Err, "viewline: warning: %s\n", warning)
		}
	})
	return func() {
		cancel()
		comparing.Wait()
	}
}

// ignoredFlags returns a warning for each explicit flag that differs from a store.
func ignoredFlags(wanted provision.StoreLayout, actual *storelayout.Layout, isExplicit func(string) bool) []string {
	const (
		byShardCommand = "to change that, see viewline shard --help"
		byRestore      = "to change that, restore a backup with this flag"
		onlyNew        = "the flag applies only to a new cluster"
	)
	var warnings []string
	for _, flag := range []struct{ name, wanted, actual, remedy string }{
		{"backend", wanted.Backend, actual.Backend, byRestore},
		{"shards", strconv.Itoa(wanted.Shards), strconv.Itoa(actual.Shards), byShardCommand},
		{"placement", wanted.Placement, actual.Placement, byRestore},
		{"durability", wanted.Durability, actual.Durability, onlyNew},
		{"log", wanted.Log, actual.Log, onlyNew},
	} {
		if isExplicit(flag.name) && flag.wanted != "" && flag.actual != "" && flag.wanted != flag.actual {
			warnings = append(warnings, fmt.Sprintf("--%s %s is ignored, because the store has %s; %s",
				flag.name, flag.wanted, flag.actual, flag.remedy))
		}
	}
	if isExplicit("split") && !slices.Equal(storelayout.FormatSplits(wanted.Splits), actual.Splits) {
		warnings = append(warnings, "--split is ignored, because the store does not have these ranges; "+onlyNew)
	}
	return warnings
}
