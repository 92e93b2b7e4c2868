//go:build e2e

package chaos

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/internal/verify/bank"
)

// Each shard has a share of the accounts, and the keys of the mixed workload lie on both sides of each boundary.
func TestPlaceByRange(t *testing.T) {
	for _, options := range []Options{{Shards: 2}, {Shards: 3}, {Shards: 5, Accounts: 5}} {
		options.Placement = cluster.PlacementRange
		options.setDefaults()
		layout, err := cluster.LocalLayout(t.TempDir(), 1, options.Shards, 1)
		require.NoError(t, err)
		options.configurePlacement(layout)
		require.NoError(t, layout.Validate())
		last := ""
		for i, split := range layout.Splits {
			some := false
			for n := range options.Accounts {
				name := bank.KeyNextTo(n, "register")
				some = some || name > last && name < split
			}
			require.True(t, some, "shard %d", i+1)
			last = split
			prefix := options.boundaryPrefixes()[i]
			require.Greater(t, split, prefix+"dte")
			require.Less(t, split, prefix+"hn")
		}
		require.Greater(t, bank.KeyNextTo(options.Accounts-1, ""), last)
	}
}
