// Package smallbank is the SmallBank workload for package bench: short transactions on the savings and checking
// accounts of customers.
//
// Options.Keys is the number of customers, and Options.Theta skews their choice. SendPayment makes up 25 % of the
// transactions, and Amalgamate, Balance, DepositChecking, TransactSavings and WriteCheck 15 % each. The invariant is
// that no savings account is overdrawn, and that the bank's total changes by the deposits and withdrawals.
package smallbank

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"math/rand/v2"
	"strconv"
	"strings"

	"github.com/viewline/viewline/bench"
	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/parts/callopt"
)

// Kind is the workload's name in bench.Options.
const Kind bench.Kind = "smallbank"

// Amounts are in cents.
const (
	openingBalance   = 1_000_000
	amountMax        = 10_000
	overdraftPenalty = 100
)

// The accounts of a customer.
const (
	checking = "checking"
	savings  = "savings"
)

// scatter is a prime above any number of customers. Multiplying by it spreads the hot customers over the key ranges.
const scatter = 2_654_435_761

type bank struct {
	prefix    string
	customers uint64
	theta     float64
}

// New returns the workload. Use it as bench.Options.Workload.
func New(options bench.Options) (bench.Workload, error) {
	if options.Keys < 2 {
		return nil, fmt.Errorf("smallbank needs at least 2 customers (keys), not %d", options.Keys)
	}
	return &bank{prefix: options.Prefix, customers: uint64(options.Keys), theta: options.Theta}, nil
}

// customer returns the start of a customer's keys, which keeps them together under range and hash tag placement.
func (b *bank) customer(number uint64) string {
	return fmt.Sprintf("%s/%08d{%[2]d}/", b.prefix, number)
}

// Load implements bench.Workload.
func (b *bank) Load(put func(string, []byte) error) error {
	for number := range b.customers {
		customer, value := b.customer(number), encode(openingBalance)
		for _, account := range []string{checking, savings} {
			if err := put(customer+account, value); err != nil {
				return err
			}
		}
	}
	return nil
}

// Next implements bench.Workload.
func (b *bank) Next(_ int, random *rand.Rand) bench.Operation {
	zipf, _ := bench.NewZipf(random, b.customers, b.theta) // the options are valid
	first, second := zipf.Rank(), zipf.Rank()
	if second == first {
		second++
	}
	own, other := b.customer(first*scatter%b.customers), b.customer(second*scatter%b.customers)
	amount := 1 + random.Int64N(amountMax)
	switch share := random.IntN(100); {
	case share < 15:
		return amalgamate(own, other)
	case share < 30:
		return balance(own)
	case share < 45:
		return depositChecking(own, amount)
	case share < 60:
		return transactSavings(own, 2*amount-amountMax)
	case share < 75:
		return writeCheck(own, amount)
	default:
		return sendPayment(own, other, amount)
	}
}

// amalgamate moves all funds of one customer to another.
func amalgamate(from, to string) bench.Operation {
	accounts := []string{from + savings, from + checking, to + checking}
	return update("Amalgamate", accounts, 3, func(old []int64) ([]int64, int64) {
		return []int64{0, 0, old[0] + old[1] + old[2]}, 0
	})
}

func balance(customer string) bench.Operation {
	return bench.Operation{Name: "Balance", View: func(ctx context.Context, s *clerk.Snapshot) error {
		_, err := s.GetMulti(ctx, customer+savings, customer+checking)
		return err
	}}
}

func depositChecking(customer string, amount int64) bench.Operation {
	return update("DepositChecking", []string{customer + checking}, 1, func(old []int64) ([]int64, int64) {
		return []int64{old[0] + amount}, amount
	})
}

// transactSavings deposits an amount, or withdraws a negative one.
func transactSavings(customer string, amount int64) bench.Operation {
	return update("TransactSavings", []string{customer + savings}, 1, func(old []int64) ([]int64, int64) {
		if old[0]+amount < 0 {
			return nil, 0
		}
		return []int64{old[0] + amount}, amount
	})
}

// writeCheck reads both accounts but writes only one, which makes SmallBank unserializable under snapshot isolation.
func writeCheck(customer string, amount int64) bench.Operation {
	accounts := []string{customer + checking, customer + savings}
	return update("WriteCheck", accounts, 1, func(old []int64) ([]int64, int64) {
		charge := amount
		if old[0]+old[1] < amount {
			charge += overdraftPenalty
		}
		return []int64{old[0] - charge}, -charge
	})
}

func sendPayment(from, to string, amount int64) bench.Operation {
	return update("SendPayment", []string{from + checking, to + checking}, 2, func(old []int64) ([]int64, int64) {
		if old[0] < amount {
			return nil, 0
		}
		return []int64{old[0] - amount, old[1] + amount}, 0
	})
}

// update returns a transaction that reads the accounts. change returns the new balances of the first writes accounts,
// or nil to roll back, and the amount that enters the bank.
func update(name string, accounts []string, writes int, change func(old []int64) ([]int64, int64)) bench.Operation {
	keys := callopt.Keys{Reads: accounts, Writes: accounts[:writes]}
	return bench.Operation{Name: name, Update: func(ctx context.Context, tx *clerk.Txn) (int64, error) {
		values, err := tx.GetMulti(callopt.Declare(ctx, keys), accounts...)
		if err != nil {
			return 0, err
		}
		old := make([]int64, len(values))
		for i, value := range values {
			if old[i], err = decode(accounts[i], value.Bytes); err != nil {
				return 0, err
			}
		}
		balances, deposited := change(old)
		if balances == nil {
			return 0, bench.ErrRollback
		}
		for i, cents := range balances {
			err = errors.Join(err, tx.Put(accounts[i], encode(cents)))
		}
		return deposited, err
	}}
}

// Check implements bench.Workload. The tally is the net amount deposited.
func (b *bank) Check(data iter.Seq2[string, []byte]) (deposited int64, _ error) {
	accounts := uint64(0)
	for key, value := range data {
		cents, err := decode(key, value)
		if err != nil {
			return 0, err
		}
		if cents < 0 && strings.HasSuffix(key, savings) {
			return 0, fmt.Errorf("smallbank: %s is overdrawn by %d cents", key, -cents)
		}
		accounts++
		deposited += cents - openingBalance
	}
	if accounts != 2*b.customers {
		return 0, fmt.Errorf("smallbank: %d customers have %d accounts", b.customers, accounts)
	}
	return deposited, nil
}

func encode(cents int64) []byte { return strconv.AppendInt(nil, cents, 10) }

func decode(key string, value []byte) (int64, error) {
	cents, err := strconv.ParseInt(string(value), 10, 64)
	if err != nil {
		return 0, fmt.Errorf("smallbank: %s has no balance: %w", key, err)
	}
	return cents, nil
}
