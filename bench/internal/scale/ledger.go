package main

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"sync"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/env"
)

const (
	accountsPerNode = 100_000
	valueBytes      = 128
)

// ledger is the workload of both real and simulated clusters. It records the balances that the acknowledged transfers
// must leave. An account that does not exist has the balance 0.
type ledger struct {
	accounts uint64

	mu       sync.Mutex
	balances map[string]int64
}

func newLedger(nodes int) *ledger {
	return &ledger{accounts: uint64(nodes) * accountsPerNode, balances: map[string]int64{}}
}

func (l *ledger) draw(e env.Env) string {
	return "account/" + strconv.FormatUint(e.Uint64()%l.accounts, 10)
}

// transfer moves 1 between two uniformly chosen accounts on different shards, and writes values of the given size.
func (l *ledger) transfer(ctx context.Context, e env.Env, c *clerk.Clerk, size int) error {
	from, to := l.draw(e), l.draw(e)
	for c.ShardOf(from) == c.ShardOf(to) {
		to = l.draw(e)
	}
	err := c.Update(ctx, func(tx *clerk.Txn) error {
		values, err := tx.GetMulti(ctx, from, to)
		if err != nil {
			return err
		}
		return errors.Join(tx.Put(from, encode(balance(values[0])-1, size)), tx.Put(to, encode(balance(values[1])+1, size)))
	})
	if err == nil {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.balances[from]--
		l.balances[to]++
	}
	return err
}

// audit compares every account that was used with its expected balance. No transfer may be in flight.
func (l *ledger) audit(ctx context.Context, c *clerk.Clerk) error {
	for accounts := range slices.Chunk(slices.Sorted(maps.Keys(l.balances)), 1000) {
		values, err := c.GetMulti(ctx, accounts...)
		if err != nil {
			return fmt.Errorf("audit: %w", err)
		}
		for i, account := range accounts {
			if have, want := balance(values[i]), l.balances[account]; have != want {
				return fmt.Errorf("audit: %s has the balance %d, but its transfers add up to %d", account, have, want)
			}
		}
	}
	return nil
}

func encode(balance int64, size int) []byte {
	value := make([]byte, size)
	binary.BigEndian.PutUint64(value, uint64(balance))
	return value
}

func balance(value clerk.Value) int64 {
	if len(value.Bytes) < 8 {
		return 0
	}
	return int64(binary.BigEndian.Uint64(value.Bytes))
}
