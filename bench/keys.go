package bench

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"

	"github.com/viewline/viewline/txn"
)

// Keyspace has the objects of one run, from the hottest one on, and the shard of each. It is safe for concurrent use.
type Keyspace struct {
	prefix string
	names  int // those of the objects that a run inserts too
	step   int // from the name of an object to that of the next one
	oids   []string
	shards []txn.ShardID
}

func oidOf(prefix string, key int) string { return fmt.Sprintf("%s/%08d", prefix, key) }

// NewKeyspace names this many objects, from PREFIX/00000000. shardOf returns the shard of each.
func NewKeyspace(prefix string, count int, shardOf func(string) txn.ShardID) *Keyspace {
	return newKeyspace(prefix, count, count, false, shardOf)
}

// newKeyspace is NewKeyspace with more names than objects, for those that are inserted. If ordered, the names ascend with the
// objects' numbers.
func newKeyspace(prefix string, count, names int, ordered bool, shardOf func(string) txn.ShardID) *Keyspace {
	k := &Keyspace{prefix: prefix, names: names, oids: make([]string, count), shards: make([]txn.ShardID, count)}
	for k.step = int(float64(names) * (math.Phi - 1)); commonDivisor(k.step, names) > 1; {
		k.step++
	}
	if ordered {
		k.step = 1
	}
	for i := range k.oids {
		k.oids[i] = k.oid(i)
		k.shards[i] = shardOf(k.oids[i])
	}
	return k
}

func commonDivisor(a, b int) int {
	for b != 0 {
		a, b = b, a%b
	}
	return a
}

// oid returns the name of an object by its number. Numbers that follow each other are far apart in the order of the names, so that
// neither the hottest objects nor the inserted ones lie side by side, and on one shard.
func (k *Keyspace) oid(number int) string { return oidOf(k.prefix, number*k.step%k.names) }

// OIDs returns all objects. The slice must not be changed.
func (k *Keyspace) OIDs() []string { return k.oids }

// suits returns an ErrOptions if some operations of a run would not find enough objects on one shard, or none on a second one.
func (k *Keyspace) suits(o Options) error {
	objects, on := o.objects(), map[txn.ShardID]int{}
	for _, shard := range k.shards {
		on[shard]++
	}
	if objects > 1 && o.Shards > len(on) {
		return fmt.Errorf("%w: a transaction is to touch %d shards, and all keys are on %d", ErrOptions, o.Shards, len(on))
	}
	for shard, keys := range on {
		if keys < objects && (o.Shards == 1 || o.OneShard > 0) {
			return fmt.Errorf("%w: %d keys are too few: shard %d has %d of them, and a transaction needs %d", ErrOptions, len(k.oids), shard, keys, objects)
		}
	}
	return nil
}

// drawsMax bounds the random draws for one object. After that the next suitable object is taken, which is needed for
// a very skewed distribution over few keys.
const drawsMax = 64

// Draw picks different objects, all on one shard, or on at least two.
func (k *Keyspace) Draw(z *Zipf, random *rand.Rand, count, shards int) []string {
	chosen := make([]int, 0, count)
	for len(chosen) < count {
		chosen = append(chosen, k.drawOne(z, random, chosen, shards))
	}
	oids := make([]string, count)
	for i, key := range chosen {
		oids[i] = k.oids[key]
	}
	return oids
}

// spread returns how many shards the next transaction touches.
func (o Options) spread(random *rand.Rand) int {
	if o.OneShard > 0 && random.Float64() < o.OneShard {
		return 1
	}
	return o.Shards
}

func (k *Keyspace) drawOne(z *Zipf, random *rand.Rand, chosen []int, shards int) int {
	suits := func(key int) bool {
		if slices.Contains(chosen, key) {
			return false
		}
		switch {
		case len(chosen) == 0:
			return true
		case shards == 1:
			return k.shards[key] == k.shards[chosen[0]]
		default:
			return len(chosen) > 1 || k.shards[key] != k.shards[chosen[0]]
		}
	}
	for range drawsMax {
		if key := int(z.Rank() - 1); suits(key) {
			return key
		}
	}
	start := random.IntN(len(k.oids))
	for i := range k.oids {
		if key := (start + i) % len(k.oids); suits(key) {
			return key
		}
	}
	return start // not after suits
}
