package clerk

import (
	"hash/maphash"
	"sync"
	"sync/atomic"

	"github.com/viewline/viewline/internal/contention/turns"
	"github.com/viewline/viewline/txn"
)

// profileTable implements turns.Profiles. It is safe for concurrent use.
type profileTable struct {
	seed  maphash.Seed
	mu    sync.Mutex
	table turns.ProfileTable
}

func newProfileTable() *profileTable { return &profileTable{seed: maphash.MakeSeed()} }

func (t *profileTable) Estimate(key string) turns.Estimate {
	hash := maphash.String(t.seed, key)
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.table.Estimate(hash)
}

func (t *profileTable) Add(key string, sample turns.Sample) {
	hash := maphash.String(t.seed, key)
	t.mu.Lock()
	defer t.mu.Unlock()
	t.table.Add(hash, sample)
}

// roundsAverage is the moving average of the rounds of reads in the calls that begin at a shard. It is at least 1. It
// is safe for concurrent use, but may then lose a sample.
type roundsAverage struct{ extraThousandths atomic.Int64 }

func (c *Clerk) roundsAt(shard txn.ShardID) *roundsAverage {
	return &c.rounds[int(shard)%len(c.rounds)]
}

func (a *roundsAverage) get() int { return 1 + int(a.extraThousandths.Load()+500)/1000 }

func (a *roundsAverage) add(rounds int) {
	old := 1000 + a.extraThousandths.Load()
	if step := (1000*int64(rounds) - old) / 8; step != 0 {
		a.extraThousandths.Store(old - 1000 + step)
	}
}
