package budget

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestDivideMemory(t *testing.T) {
	for name, test := range map[string]struct {
		budget     int64
		data, want []int64
	}{
		"empty shards":       {90, []int64{0, 0, 0}, []int64{30, 30, 30}},
		"a new, empty shard": {100, []int64{80, 0}, []int64{90, 10}},
		"too much data":      {100, []int64{150, 50, 0}, []int64{75, 25, 1}},
		"an unknown budget":  {0, []int64{5, 0}, []int64{0, 0}},
	} {
		var uses []memoryUse
		for _, data := range test.data {
			uses = append(uses, memoryUse{data, pinned})
		}
		require.Equal(t, test.want, divideMemory(test.budget, uses), name)
	}
}

func TestOnlyTheLargestShardSpills(t *testing.T) {
	const budget = 8000
	for name, test := range map[string]struct {
		uses   []memoryUse
		spills []int
	}{
		"below the threshold":    {[]memoryUse{{6900, spillable}, {99, spillable}, {0, spillable}}, nil},
		"alone":                  {[]memoryUse{{7000, spillable}}, []int{0}},
		"similar shards":         {[]memoryUse{{2333, spillable}, {2334, spillable}, {2333, spillable}}, []int{1}},
		"during the first fold":  {[]memoryUse{{2500, spillable}, {2400, spilling}, {2500, spillable}}, nil},
		"before the eviction":    {[]memoryUse{{4999, spillable}, {4000, spilled}}, nil},
		"beside a spilled shard": {[]memoryUse{{5000, spillable}, {0, spilled}}, []int{0}},
		"the largest cannot":     {[]memoryUse{{6000, pinned}, {1000, spillable}}, []int{1}},
		"beyond the budget":      {[]memoryUse{{9000, spillable}, {100, spillable}, {0, spilled}}, []int{0}},
	} {
		var spills []int
		for i, share := range divideMemory(budget, test.uses) {
			switch use := test.uses[i]; {
			case use.residence == spilled:
				require.GreaterOrEqual(t, share, int64(budget/2/len(test.uses)), name)
			case use.residence == spillable && use.data >= share-share/8:
				spills = append(spills, i)
			default:
				require.Greater(t, share, use.data, name)
			}
		}
		require.Equal(t, test.spills, spills, name)
	}
	require.Equal(t, []int64{4000, 4000}, divideMemory(budget, []memoryUse{{0, spilled}, {3000, spilled}}))
}
