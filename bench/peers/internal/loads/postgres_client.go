package loads

import (
	"cmp"
	"context"
	"errors"
	"strconv"
	"strings"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/viewline/viewline/internal/measure/benchload"
)

const (
	// Free space in each page lets an update leave the index unchanged.
	sqlCreate = `create table kv (k bigint primary key, v bytea) with (fillfactor = 70)`
	sqlBegin  = `begin`
	sqlView   = `begin read only`
	sqlCommit = `commit`
	sqlGet    = `select v from kv where k = $1`
	sqlRead   = `select k, v from kv where k = any($1)`
	sqlScan   = `select k, v from kv where k >= $1 and k < $2 order by k limit $3`
	sqlPut    = `insert into kv values ($1, $2) on conflict (k) do update set v = excluded.v`
	sqlWrite  = `update kv set v = $2 where k = any($1)`
	sqlInsert = `insert into kv select unnest($1::bigint[]), $2`
)

// postgres is a store. Its statements are prepared and pipelined, so that a transaction takes two round trips, as
// viewline's does: the client gets the values before it writes.
type postgres struct {
	cluster *postgresCluster // nil in a further client
	pool    *pgxpool.Pool
}

func dialPostgres(ctx context.Context, cluster *postgresCluster, connections int) (*postgres, error) {
	config, err := pgxpool.ParseConfig(cluster.primary)
	if err != nil {
		return nil, err
	}
	config.MinConns, config.MaxConns = int32(connections), int32(connections)
	// pgx's own cache would drop a statement after every conflict.
	config.AfterConnect = func(ctx context.Context, conn *pgx.Conn) error {
		for _, statement := range []string{
			sqlBegin, sqlView, sqlCommit, sqlGet, sqlRead, sqlScan, sqlPut, sqlWrite, sqlInsert, sqlBeginLocking, sqlAdd,
			sqlTreeRead, sqlTreeScan, sqlTreePut, sqlTreeDelete,
		} {
			if _, err := conn.Prepare(ctx, statement, statement); err != nil {
				return err
			}
		}
		return nil
	}
	conn, err := pgx.Connect(ctx, cluster.primary)
	if err != nil {
		return nil, err
	}
	_, err = conn.Exec(ctx, sqlCreate+";"+sqlCreateAccounts+";"+sqlCreateTree)
	if err := errors.Join(err, conn.Close(ctx)); err != nil {
		return nil, err
	}
	pool, err := pgxpool.NewWithConfig(ctx, config)
	if err != nil {
		return nil, err
	}
	return &postgres{cluster: cluster, pool: pool}, nil
}

// connect shares the pool, so that its size does not depend on the number of clients.
func (p *postgres) connect(context.Context) (store, error) { return &postgres{pool: p.pool}, nil }

func (p *postgres) close() error {
	if p.cluster == nil {
		return nil
	}
	p.pool.Close()
	return p.cluster.close()
}

// transact runs a transaction until it has no conflict.
func (p *postgres) transact(ctx context.Context, attempt func(*pgxpool.Conn) error) error {
	const serializationFailure, deadlock, idle = "40001", "40P01", 'I'
	return p.pool.AcquireFunc(ctx, func(conn *pgxpool.Conn) error {
		for {
			err := attempt(conn)
			failure, ok := errors.AsType[*pgconn.PgError](err)
			if !ok || failure.Code != serializationFailure && failure.Code != deadlock {
				return err
			}
			if conn.Conn().PgConn().TxStatus() != idle {
				if _, err := conn.Exec(ctx, "rollback"); err != nil {
					return err
				}
			}
		}
	})
}

// execute runs one statement as a transaction. It must return or change a row.
func (p *postgres) execute(ctx context.Context, statement string, arguments ...any) error {
	return p.transact(ctx, func(conn *pgxpool.Conn) error {
		result, err := conn.Exec(ctx, statement, arguments...)
		if err == nil && result.RowsAffected() == 0 {
			return benchload.ErrMissing
		}
		return err
	})
}

func (p *postgres) put(ctx context.Context, oid string, value []byte) error {
	return p.execute(ctx, sqlPut, integerKey(oid), value)
}

func (p *postgres) get(ctx context.Context, oid string) error {
	return p.execute(ctx, sqlGet, integerKey(oid))
}

func (p *postgres) scan(ctx context.Context, from string, limit int) error {
	return p.transact(ctx, func(conn *pgxpool.Conn) error {
		var batch pgx.Batch
		batch.Queue(sqlView) // a read-only transaction may need no predicate locks
		end := scanEnd(from)
		batch.Queue(sqlScan, integerKey(from), integerKey(end), limit).Exec(requireAnyRow)
		batch.Queue(sqlCommit)
		return conn.SendBatch(ctx, &batch).Close()
	})
}

func requireAnyRow(result pgconn.CommandTag) error {
	if result.RowsAffected() == 0 {
		return benchload.ErrMissing
	}
	return nil
}

func (*postgres) enqueueDequeue(context.Context, []byte) error { return errors.ErrUnsupported }

// update inserts new keys if it reads none, and otherwise overwrites existing keys.
func (p *postgres) update(ctx context.Context, reads, writes []string, value []byte) error {
	if len(reads) == 0 {
		return p.execute(ctx, sqlInsert, integerKeys(writes), value)
	}
	return p.transact(ctx, func(conn *pgxpool.Conn) error {
		var read, write pgx.Batch
		read.Queue(sqlBegin)
		read.Queue(sqlRead, integerKeys(reads)).Exec(requireRows(len(reads)))
		if err := conn.SendBatch(ctx, &read).Close(); err != nil {
			return err
		}
		write.Queue(sqlWrite, integerKeys(writes), value).Exec(requireRows(len(writes)))
		write.Queue(sqlCommit)
		return conn.SendBatch(ctx, &write).Close()
	})
}

func requireRows(count int) func(pgconn.CommandTag) error {
	return func(result pgconn.CommandTag) error {
		if result.RowsAffected() != int64(count) {
			return benchload.ErrMissing
		}
		return nil
	}
}

// integerKey converts a key to an integer, which PostgreSQL compares faster than text. A key with the suffix of
// scanOrInsert still follows the one without.
func integerKey(oid string) int64 {
	base, suffix, _ := strings.Cut(oid, "+")
	drawn, _ := strconv.ParseUint(cmp.Or(suffix, "0"), 16, 64)
	return int64(KeyNumber(base))<<32 | int64(drawn>>32)
}

func integerKeys(oids []string) []int64 {
	integers := make([]int64, len(oids))
	for i, oid := range oids {
		integers[i] = integerKey(oid)
	}
	return integers
}
