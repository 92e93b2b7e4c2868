package chaos

import (
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/internal/testkit/bank"
	"github.com/viewline/viewline/internal/testkit/mixed"
)

// place divides the objects among the shards of a layout. By range, each shard has a part of the accounts with all that is beside them, and
// the objects with each prefix of the variety lie on two shards.
func (o *Options) place(layout *cluster.Layout) {
	if layout.Placement = o.Placement; o.Placement == cluster.PlacementRange {
		for _, prefix := range o.borders() {
			layout.Splits = append(layout.Splits, mixed.Middle(prefix))
		}
	}
}

// borders returns a prefix for each border between two shards. It is beside the last account of the first of them, behind all else that is there.
func (o *Options) borders() (prefixes []string) {
	for i := 1; i < o.Shards; i++ {
		prefixes = append(prefixes, bank.Beside((o.Accounts*i-1)/o.Shards, "~"))
	}
	return prefixes
}

// spread returns the nth of any number of names, which lie on all shards.
func (o *Options) spread(n int, name string) string { return bank.Beside(n%o.Accounts, name) }
