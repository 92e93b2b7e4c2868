package bench

import (
	"hash/crc32"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/txn"
)

func TestDrawRespectsTheSpread(t *testing.T) {
	for _, c := range []struct{ cluster, spread, keys int }{
		{2, 1, 4}, {2, 2, 4}, {8, 1, 4}, {8, 2, 2}, {8, 2, 6}, {8, 3, 10}, {8, 8, 8}, {32, 5, 3}, {32, 32, 40},
	} {
		on := map[string]txn.ShardID{}
		k := NewKeyspace("k", 320, func(oid string) txn.ShardID {
			on[oid] = txn.ShardID(1 + len(on)%c.cluster)
			return on[oid]
		})
		for _, theta := range []float64{0, 0.99, 5} {
			random := rand.New(rand.NewPCG(1, 1))
			zipf, err := NewZipf(random, 320, theta)
			require.NoError(t, err)
			for range 50 {
				different, touched := map[string]bool{}, map[txn.ShardID]bool{}
				for _, oid := range k.Draw(zipf, random, c.keys, c.spread) {
					different[oid], touched[on[oid]] = true, true
				}
				require.Len(t, different, c.keys, "%+v", c)
				require.Len(t, touched, min(c.keys, c.spread), "%+v", c)
			}
		}
	}
}

func TestHashTags(t *testing.T) {
	tagOf := func(oid string) string { return oid[strings.IndexByte(oid, '{')+1 : strings.IndexByte(oid, '}')] }
	o := Options{Prefix: "p", Keys: 200, HashTags: true}.WithDefaults()
	k := keyspaceOf(o, func(oid string) txn.ShardID { return txn.ShardID(tagOf(oid)[6] % 4) })
	require.NoError(t, k.validate(o))
	require.Equal(t, []string{"p/{0000000}0", "p/{0000001}0"}, k.oids[:2])
	for number, oid := range slices.Sorted(slices.Values(k.oids)) {
		require.Equal(t, o.oid(number), oid, "the final reads and Delete would miss a key")
	}
	random := rand.New(rand.NewPCG(1, 1))
	zipf, err := NewZipf(random, 200, 0.99)
	require.NoError(t, err)
	for i := range 300 {
		spread, tags, different := 1+i%3, map[string]bool{}, map[string]bool{}
		for _, oid := range k.Draw(zipf, random, keysPerTag, spread) {
			tags[tagOf(oid)], different[oid] = true, true
		}
		require.Len(t, tags, spread)
		require.Len(t, different, keysPerTag)
	}
	untagged := keyspaceOf(o, func(oid string) txn.ShardID { return txn.ShardID(oid[len(oid)-1] % 2) })
	require.ErrorContains(t, untagged.validate(o), "the cluster does not use hash tags")
}

// Each shard gets an equal share of all keys, of the hottest ones, and of the inserted ones.
func TestRangedShardsHaveEqualParts(t *testing.T) {
	const names, shards = 2000, 3
	layout, err := OwnOptions{Shards: shards, Ranged: names}.layout(&unboundNetwork{}, "d")
	require.NoError(t, err)
	require.Len(t, layout.Splits, shards-1)
	k := newKeyspace(RangedPrefix, names/2, names, false, func(string) txn.ShardID { return 1 })
	for _, part := range [][2]int{{0, 30}, {0, names / 2}, {names / 2, names}} {
		on := map[int]int{}
		for number := part[0]; number < part[1]; number++ {
			shard, found := slices.BinarySearch(layout.Splits, k.oid(number))
			if found {
				shard++
			}
			on[shard]++
		}
		for shard := range shards {
			require.InDelta(t, (part[1]-part[0])/shards, on[shard], 4, "shard %d", shard)
		}
	}
	different := map[string]bool{}
	for number := range names {
		different[k.oid(number)] = true
	}
	require.Len(t, different, names)
}

// TestShardsWithTooFewKeys: otherwise a transfer would move money from an account to itself.
func TestShardsWithTooFewKeys(t *testing.T) {
	on := func(shards ...txn.ShardID) *Keyspace {
		return NewKeyspace("p", len(shards), func(oid string) txn.ShardID { return shards[int(oid[len(oid)-1]-'0')] })
	}
	for _, c := range []struct {
		keys    *Keyspace
		options Options
		message string
	}{
		{on(1, 1, 2, 2), Options{Kind: Transfer}, ""},
		{on(1, 1, 1, 2), Options{Kind: Transfer}, "4 keys are too few: shard 2 has 1 of them, and a transaction needs 2"},
		{on(1, 1, 1, 2), Options{Kind: Transfer, Shards: 2}, ""},
		{on(1, 1, 1, 2), Options{Kind: Transfer, Shards: 2, OneShard: 0.5}, "shard 2 has 1 of them"},
		{on(1, 1, 1, 1), Options{Kind: Transfer, Shards: 2}, "a transaction must touch 2 shards, but the keys are on only 1"},
		{on(1, 1, 1, 2), Options{Kind: Get, Shards: 2}, ""},
		{on(1, 1, 1, 2, 3), Options{Reads: 3, Shards: 3}, ""},
		{on(1, 1, 1, 2, 3), Options{Reads: 3, Shards: 2}, "5 keys are too few: shards [2 3] have 2 of them, and a transaction needs 3"},
	} {
		err := c.keys.validate(c.options.WithDefaults())
		if c.message == "" {
			require.NoError(t, err)
			continue
		}
		require.ErrorIs(t, err, ErrOptions)
		require.ErrorContains(t, err, c.message)
	}
}

func TestOneShardFraction(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 1))
	for _, part := range []float64{0, 0.25, 1} {
		one := 0
		for range 10_000 {
			if (Options{Shards: 2, OneShard: part}).spread(random) == 1 {
				one++
			}
		}
		require.InDelta(t, part*10_000, one, 200)
	}
}

func TestOptionsAreChecked(t *testing.T) {
	require.NoError(t, Options{}.Validate())
	require.NoError(t, Options{Rate: rateMax, Theta: thetaMax, Keys: keysMax, Callers: callersMax}.Validate())
	for message, o := range map[string]Options{
		"callers: -1, need 1 to 100000":                     {Callers: -1},
		"callers: 100001, need":                             {Callers: callersMax + 1},
		"clerks: 3, need 1 to 2":                            {Callers: 2, Clerks: 3},
		"keys: 99999999999, need 1 to 100000000":            {Keys: 99_999_999_999},
		"keys: -1, need":                                    {Keys: -1},
		"3 keys are too few for 2 in a transaction, need 8": {Keys: 3},
		"value bytes: 2097152, need 0 to 1048576":           {ValueBytes: 2 << 20},
		"theta: -1, need 0 to 100":                          {Theta: -1},
		"theta: +Inf, need":                                 {Theta: math.Inf(1)},
		"theta: NaN, need":                                  {Theta: math.NaN()},
		"rate: -1, need 0.001 to 1000000":                   {Rate: -1},
		"rate: +Inf, need":                                  {Rate: math.Inf(1)},
		"rate: 1e+300, need":                                {Rate: 1e300},
		"rate: 0.0000001, need":                             {Rate: 1e-7},
		"seconds of warm-up: -1, need 0 to":                 {WarmUp: -time.Second},
		"seconds of duration: -1, need 0 to":                {Duration: -time.Second},
	} {
		err := o.Validate()
		require.ErrorIs(t, err, ErrOptions)
		require.ErrorContains(t, err, message)
	}
	for name, o := range map[string]Options{
		"kind":     {Kind: "scan"},
		"negative": {Reads: -1},
		"shards":   {Shards: -1},
		"spread":   {Shards: 2, Reads: 1},
		"part":     {Shards: 2, OneShard: 1.5},
		"needless": {Shards: 1, OneShard: 0.5},
	} {
		require.ErrorIs(t, o.Validate(), ErrOptions, name)
	}
}

func TestEcho(t *testing.T) {
	result, err := Echo(t.Context(), 4, 128, 50*time.Millisecond)
	require.NoError(t, err)
	require.Positive(t, result.Commits)
}

func TestKeysAreLoadedInOrder(t *testing.T) {
	one := func(string) txn.ShardID { return 1 }
	for _, k := range []*Keyspace{
		NewKeyspace("p", 1, one), NewKeyspace("p", cachedKeysMax+10, one), newKeyspace("p", 70, 200, false, one),
		keyspaceOf(Options{Keys: 200, HashTags: true}, one),
	} {
		var keys []string
		for rank := range k.inKeyOrder {
			keys = append(keys, k.key(rank))
		}
		require.True(t, slices.IsSorted(keys))
		require.Len(t, slices.Compact(keys), k.count)
		require.LessOrEqual(t, len(k.oids), cachedKeysMax)
	}
}

func TestOnlyAFixedSpreadChangesTheSkew(t *testing.T) {
	share := func(shards, spread int) float64 {
		k := NewKeyspace("k", 2000, func(oid string) txn.ShardID { return txn.ShardID(crc32.ChecksumIEEE([]byte(oid)) % uint32(shards)) })
		random := rand.New(rand.NewPCG(1, 1))
		zipf, err := NewZipf(random, 2000, 0.9)
		require.NoError(t, err)
		for range 500 {
			k.Draw(zipf, random, 16, spread)
		}
		return k.hottestShare()
	}
	require.Equal(t, share(1, 1), share(8, 0))
	require.Less(t, share(8, 1), share(1, 1)/2)
}
