package bench

import (
	"context"
	"errors"
	"fmt"
	"math"
	"strconv"

	"github.com/viewline/viewline/clerk"
)

// openingBalance is the first balance of every account.
const openingBalance = 1000

// transfer moves 1 from one account to another, if the balance allows it. Invariant: the sum of all accounts does not change.
type transfer struct {
	keys    *Keyspace
	options Options
	sum     uint64
}

func (w *transfer) initial(int) []byte {
	if w.options.Bounded {
		return strconv.AppendInt(nil, openingBalance, 10)
	}
	return withNumber(make([]byte, max(8, w.options.ValueBytes)), openingBalance)
}

func (w *transfer) operation(ctx context.Context, c *caller) error {
	accounts := w.keys.Draw(c.zipf, c.random, 2, w.options.spread(c.random))
	if w.options.Bounded {
		return boundedTransfer(ctx, c, accounts[0], accounts[1])
	}
	return c.update(ctx, func(tx *clerk.Txn) error {
		balances, err := c.read(ctx, tx, accounts, accounts)
		if err != nil {
			return err
		}
		from, to := balances[0].Bytes, balances[1].Bytes
		if number(from) == 0 {
			return nil
		}
		return errors.Join(tx.Put(accounts[0], withNumber(from, number(from)-1)), tx.Put(accounts[1], withNumber(to, number(to)+1)))
	})
}

// boundedTransfer reads nothing. As with reads, a transfer from an empty account completes without an effect.
func boundedTransfer(ctx context.Context, c *caller, from, to string) error {
	err := c.update(ctx, func(tx *clerk.Txn) error {
		return errors.Join(tx.AddBounded(from, -1, 0, math.MaxInt64), tx.Add(to, 1))
	})
	if errors.Is(err, clerk.ErrBounds) {
		return nil
	}
	return err
}

// balance parses a value. A negative balance counts as 0, so an overdraft shows as a wrong sum.
func (w *transfer) balance(value []byte) uint64 {
	if w.options.Bounded {
		return decimal(value)
	}
	return number(value)
}

func (w *transfer) final(_ int, value []byte) { w.sum += w.balance(value) }

func (w *transfer) audit() error {
	if want := uint64(w.options.Keys) * openingBalance; w.sum != want {
		return fmt.Errorf("the accounts hold %d together, and held %d before the run", w.sum, want)
	}
	return nil
}
