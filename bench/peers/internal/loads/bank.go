package loads

import (
	"context"
	"errors"
	"fmt"
	"math"
	"strconv"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/viewline/viewline/clerk"
)

// openingBalance is the first balance of every account, as in `viewline bench --kind transfer`.
const openingBalance = 1000

// bank is a store that can check a balance without a read by the client. It runs Bounded.
type bank interface {
	openAccounts(ctx context.Context, oids []string) error
	// transfer moves 1, or succeeds without an effect if the first account is empty.
	transfer(ctx context.Context, from, to string) error
	balances(ctx context.Context, oids []string) ([]int64, error)
}

// auditBank returns an error if an account is overdrawn, or the sum has changed.
func auditBank(ctx context.Context, b bank, oids []string) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	balances, err := b.balances(ctx, oids)
	if err != nil {
		return err
	}
	sum, lowest := int64(0), int64(0)
	for _, balance := range balances {
		sum, lowest = sum+balance, min(lowest, balance)
	}
	if lowest < 0 || sum != int64(len(oids))*openingBalance {
		return fmt.Errorf("the accounts began with %d each, and ended with %v", openingBalance, balances)
	}
	return nil
}

func (v *viewline) openAccounts(ctx context.Context, oids []string) error {
	return v.update(ctx, nil, oids, []byte(strconv.Itoa(openingBalance)))
}

func (v *viewline) transfer(ctx context.Context, from, to string) error {
	err := v.clerk.Update(ctx, func(tx *clerk.Txn) error {
		return errors.Join(tx.AddBounded(from, -1, 0, math.MaxInt64), tx.Add(to, 1))
	})
	if errors.Is(err, clerk.ErrBounds) {
		return nil
	}
	return err
}

func (v *viewline) balances(ctx context.Context, oids []string) (balances []int64, err error) {
	values, err := v.clerk.GetMulti(ctx, oids...)
	for _, value := range values {
		balance, damaged := strconv.ParseInt(string(value.Bytes), 10, 64)
		balances, err = append(balances, balance), errors.Join(err, damaged)
	}
	return balances, err
}

const (
	sqlCreateAccounts = `create table accounts (k bigint primary key, balance bigint not null check (balance >= 0))
		with (fillfactor = 10)`
	// Row locks make these transfers serializable. A stricter level would abort a waiter instead of letting it proceed.
	sqlBeginLocking = `begin isolation level read committed`
	sqlAdd          = `update accounts set balance = balance + $2 where k = $1`
)

func (p *postgres) openAccounts(ctx context.Context, oids []string) error {
	return p.execute(ctx, `insert into accounts select unnest($1::bigint[]), $2`, integerKeys(oids), openingBalance)
}

// transfer takes one round trip. It updates the rows in key order, so it cannot deadlock.
func (p *postgres) transfer(ctx context.Context, from, to string) error {
	const checkViolation = "23514"
	first, second, amount := integerKey(from), integerKey(to), -1
	if first > second {
		first, second, amount = second, first, 1
	}
	return p.transact(ctx, func(conn *pgxpool.Conn) error {
		var batch pgx.Batch
		batch.Queue(sqlBeginLocking)
		batch.Queue(sqlAdd, first, amount).Exec(requireAnyRow)
		batch.Queue(sqlAdd, second, -amount).Exec(requireAnyRow)
		batch.Queue(sqlCommit)
		err := conn.SendBatch(ctx, &batch).Close()
		if failure, ok := errors.AsType[*pgconn.PgError](err); ok && failure.Code == checkViolation {
			_, err = conn.Exec(ctx, "rollback")
		}
		return err
	})
}

func (p *postgres) balances(ctx context.Context, oids []string) (balances []int64, err error) {
	const query = `select array_agg(balance order by k) from accounts where k = any($1)`
	err = p.pool.QueryRow(ctx, query, integerKeys(oids)).Scan(&balances)
	return balances, err
}
