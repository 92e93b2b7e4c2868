package table_test

import (
	"cmp"
	"context"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/cluster"
	"github.com/viewline/viewline/table"
)

type order struct {
	ID      int
	Buyer   string
	Address struct{ Street, City string }
	Lines   []orderLine
	Labels  map[string]string
}

type orderLine struct {
	Article, Note string
	Count, Cents  int
}

func newOrder(lines int) order {
	row := order{Buyer: "alice@example.com", Labels: map[string]string{"channel": "web"}}
	row.Address.Street, row.Address.City = "1 Via Appia", "Rome"
	for i := range lines {
		row.Lines = append(row.Lines, orderLine{fmt.Sprint("article ", i), "wrap it as a gift", 1, 1999})
	}
	return row
}

// BenchmarkPut measures a Put in a transaction that does not commit. Without the commit, the codec has the largest
// possible share of the time.
func BenchmarkPut(b *testing.B) {
	store, err := cluster.Open(b.Context(), b.TempDir(), cluster.OpenOptions{})
	require.NoError(b, err)
	defer store.Close()
	ctx, c := b.Context(), store.Clerk()
	for _, lines := range []int{1, 200} {
		orders, err := table.Open[order](ctx, c, table.Definition{Name: fmt.Sprint(lines), Key: []string{"ID"}})
		require.NoError(b, err)
		row := newOrder(lines)
		require.NoError(b, c.Update(ctx, func(tx *clerk.Txn) error { return orders.Put(ctx, tx, row) }))
		for id, name := range []string{"overwrite", "new"} {
			row.ID = id
			b.Run(fmt.Sprintf("lines=%d/%s", lines, name), func(b *testing.B) {
				b.ReportAllocs()
				for b.Loop() {
					row.Lines[0].Count++
					err := c.Update(ctx, func(tx *clerk.Txn) error {
						defer tx.Abort() // so that nothing is validated or committed
						return cmp.Or(orders.Put(ctx, tx, row), context.Canceled)
					})
					require.ErrorIs(b, err, context.Canceled)
				}
			})
		}
	}
}
