package loads

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/measure/benchload"
	"github.com/viewline/viewline/txn"
)

// logKeys is how a transaction chooses the key of its entry in a log. The zero value means that there is no log.
type logKeys string

const (
	unorderedKeys logKeys = "unordered"
	stampedKeys   logKeys = "stamped"
)

// transact is store.update with the row's Sequential and Append, which only viewline runs.
func (l *load) transact(ctx context.Context, c *clerk.Clerk, oids []string, random *rand.Rand) error {
	value := benchload.Value(random, l.row.ValueBytes)
	return c.Update(ctx, func(tx *clerk.Txn) error {
		err := l.read(ctx, tx, oids[:l.row.Reads])
		for _, oid := range oids[:l.row.Writes] {
			err = errors.Join(err, tx.Put(oid, value))
		}
		return errors.Join(err, l.appendToLog(tx, value, random))
	})
}

func (l *load) read(ctx context.Context, tx *clerk.Txn, oids []string) error {
	if !l.row.Sequential {
		_, err := tx.GetMulti(ctx, oids...)
		return err
	}
	for _, oid := range oids {
		if _, err := tx.Get(ctx, oid); err != nil {
			return err
		}
	}
	return nil
}

func (l *load) appendToLog(tx *clerk.Txn, value []byte, random *rand.Rand) error {
	key := func(n uint64) string { return fmt.Sprintf("%s/log/%016x", l.row.prefix(l.spec), n) }
	switch l.row.Append {
	case stampedKeys:
		return tx.PutStamped(func(stamp txn.Timestamp) (string, []byte, error) { return key(uint64(stamp)), value, nil })
	case unorderedKeys:
		return tx.Put(key(random.Uint64()), value)
	default:
		return nil
	}
}
