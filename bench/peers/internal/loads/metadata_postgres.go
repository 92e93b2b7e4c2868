package loads

import (
	"cmp"
	"context"
	"math"
	"slices"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/measure/benchload/metadata"
)

const (
	sqlCreateTree = `create table tree (k text collate "C" primary key, v bytea) with (fillfactor = 70)`
	sqlTreeRead   = `select k, v from tree where k = any($1)`
	sqlTreeScan   = `select k, v from tree where k >= $1 and k < $2 order by k limit $3`
	sqlTreePut    = `insert into tree values ($1, $2) on conflict (k) do update set v = excluded.v`
	sqlTreeDelete = `delete from tree where k = $1`
)

// runMetadata commits a refused operation too, because only committed reads are serializable. A commit without writes
// waits for neither the disk nor a standby.
func (p *postgres) runMetadata(ctx context.Context, o metadata.Operation) (inodes int64, err error) {
	err = p.transact(ctx, func(conn *pgxpool.Conn) error {
		tx := &postgresTxn{conn: conn}
		if o.View {
			tx.pending.Queue(sqlView)
		} else {
			tx.pending.Queue(sqlBegin)
		}
		change, err := o.Run(ctx, tx)
		if err != nil && !metadata.IsRefusal(err) {
			return err
		}
		inodes = change.Inodes
		return cmp.Or(tx.commit(ctx, change.Writes), err)
	})
	return inodes, err
}

// postgresTxn sends its begin with the first read, and its writes with the commit.
type postgresTxn struct {
	conn    *pgxpool.Conn
	pending pgx.Batch
}

func (t *postgresTxn) flush(ctx context.Context) error {
	err := t.conn.SendBatch(ctx, &t.pending).Close()
	t.pending = pgx.Batch{}
	return err
}

func (t *postgresTxn) query(ctx context.Context, visit func(string, []byte), statement string, arguments ...any) error {
	t.pending.Queue(statement, arguments...).Query(func(rows pgx.Rows) error {
		for rows.Next() {
			var key string
			var value []byte
			if err := rows.Scan(&key, &value); err != nil {
				return err
			}
			visit(key, value)
		}
		return rows.Err()
	})
	return t.flush(ctx)
}

// Get implements metadata.Reader.
func (t *postgresTxn) Get(ctx context.Context, keys ...string) ([][]byte, error) {
	values := make([][]byte, len(keys))
	err := t.query(ctx, func(key string, value []byte) { values[slices.Index(keys, key)] = value }, sqlTreeRead, keys)
	return values, err
}

// Scan implements metadata.Reader.
func (t *postgresTxn) Scan(ctx context.Context, prefix string, limit int, visit func(string, []byte)) error {
	return t.query(ctx, visit, sqlTreeScan, prefix, clerk.Prefix(prefix).To, cmp.Or(limit, math.MaxInt))
}

// commit writes in key order, which avoids deadlocks.
func (t *postgresTxn) commit(ctx context.Context, writes []metadata.Write) error {
	slices.SortFunc(writes, func(a, b metadata.Write) int { return cmp.Compare(a.Key, b.Key) })
	for _, write := range writes {
		if write.Value == nil {
			t.pending.Queue(sqlTreeDelete, write.Key)
		} else {
			t.pending.Queue(sqlTreePut, write.Key, write.Value)
		}
	}
	t.pending.Queue(sqlCommit)
	return t.flush(ctx)
}
