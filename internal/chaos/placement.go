package chaos

import (
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/internal/testkit/bank"
	"github.com/viewline/viewline/internal/testkit/mixed"
)

// configurePlacement sets the placement of a layout. With range placement, each shard has a share of the accounts and
// of the keys next to them, and each key range of the mixed workload spans two shards.
func (o *Options) configurePlacement(layout *cluster.Layout) {
	if layout.Placement = o.Placement; o.Placement == cluster.PlacementRange {
		for _, prefix := range o.boundaryPrefixes() {
			layout.Splits = append(layout.Splits, mixed.Middle(prefix))
		}
	}
}

// boundaryPrefixes returns a key prefix at each boundary between two shards. The prefix sorts after the last account of
// the lower shard and after all other keys next to that account.
func (o *Options) boundaryPrefixes() (prefixes []string) {
	for i := 1; i < o.Shards; i++ {
		prefixes = append(prefixes, bank.KeyNextTo((o.Accounts*i-1)/o.Shards, "~"))
	}
	return prefixes
}

// spreadKey returns a key for name. Keys for successive values of n cover all shards.
func (o *Options) spreadKey(n int, name string) string { return bank.KeyNextTo(n%o.Accounts, name) }
