package bench

import (
	"context"
)

// retwis is the mix of transactions of a small Twitter clone, as in the paper on TAPIR (Zhang et al., 2015):
// 5 % add a user, 15 % follow one, 30 % post, 50 % load a timeline.
type retwis struct {
	keys    *Keyspace
	options Options
}

func (w *retwis) initial(key int) []byte { return randomValue(uint64(key), w.options.ValueBytes) }

func (w *retwis) operation(ctx context.Context, c *caller) error {
	var reads, writes int
	switch share := c.random.IntN(100); {
	case share < 5:
		c.outcome.typeName, reads, writes = "AddUser", 1, 3
	case share < 20:
		c.outcome.typeName, reads, writes = "Follow", 2, 2
	case share < 50:
		c.outcome.typeName, reads, writes = "Post", 3, 5
	default:
		c.outcome.typeName, reads = "Timeline", 1+c.random.IntN(10)
	}
	oids := w.keys.Draw(c.zipf, c.random, max(reads, writes), w.options.spread(c.random))
	return readAndWrite(ctx, c, oids[:reads], oids[:writes], &w.options)
}

func (*retwis) final(int, []byte) {}

// audit has nothing to add to the check of the history, which covers the final values too.
func (*retwis) audit() error { return nil }
