package bench

import (
	"context"
	"encoding/binary"
	"errors"
	"math/rand/v2"
	"slices"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/measure/benchload"
)

// mixed is the workload of fixed-size transactions, puts or gets.
type mixed struct {
	keys    *Keyspace
	options Options
}

func (m *mixed) initial(key int) []byte { return randomValue(uint64(key), m.options.ValueBytes) }

func (m *mixed) operation(ctx context.Context, c *caller) error {
	switch m.options.Kind {
	case Put:
		return c.put(ctx, m.keys.Draw(c.zipf, c.random, 1, 1)[0], uniqueValue(c, m.options.ValueBytes))
	case Get:
		return c.get(ctx, m.keys.Draw(c.zipf, c.random, 1, 1)[0])
	default:
		oids := m.keys.Draw(c.zipf, c.random, max(m.options.Reads, m.options.Writes), m.options.spread(c.random))
		writes := oids[:m.options.Writes]
		if m.options.WriteFraction > 0 {
			unwritten := func(string) bool { return c.random.Float64() >= m.options.WriteFraction }
			writes = slices.DeleteFunc(slices.Clone(oids), unwritten)
		}
		if m.options.ReadOnlyFraction > 0 && c.random.Float64() < m.options.ReadOnlyFraction {
			writes = nil
		}
		return readAndWrite(ctx, c, oids[:m.options.Reads], writes, &m.options)
	}
}

func (*mixed) final(int, []byte) {}

// audit has nothing to add to the check of the history, which covers the final values too.
func (*mixed) audit() error { return nil }

// readAndWrite runs a transaction that reads and writes the given keys. With a staleness, one without writes reads a snapshot.
func readAndWrite(ctx context.Context, c *caller, reads, writes []string, options *Options) error {
	if len(writes) == 0 && options.Staleness != nil {
		_, err := c.getMulti(ctx, reads...)
		return err
	}
	value := uniqueValue(c, options.ValueBytes)
	return c.update(ctx, func(tx *clerk.Txn) error {
		_, err := c.read(ctx, tx, reads, writes)
		if err != nil {
			return err
		}
		for _, oid := range writes {
			err = errors.Join(err, tx.Put(oid, value))
		}
		return err
	})
}

// uniqueValue returns a value that contains the number of the operation, if it is long enough.
func uniqueValue(c *caller, bytes int) []byte {
	value := randomValue(c.unique(), bytes)
	if bytes >= 8 {
		binary.BigEndian.PutUint64(value, c.unique())
	}
	return value
}

// randomValue returns incompressible bytes, so that the data on disk has its nominal size.
func randomValue(seed uint64, bytes int) []byte {
	return benchload.Value(rand.NewPCG(seed, seed), bytes)
}
