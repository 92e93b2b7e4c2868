package clerk

import (
	"fmt"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/internal/testing/testutil"
	"github.com/viewline/viewline/txn"
)

// The numbers in this file are those of docs/guide/TRANSACTIONS.md, as literals. The largest transactions are committed
// in limits_e2e_test.go.

func TestLimitOfScans(t *testing.T) {
	testutil.SkipUnlessFull(t)
	synctest.Test(t, func(t *testing.T) {
		s, c := startStore(t)
		scan := func(tx *Txn, i int) error {
			for _, err := range tx.Scan(t.Context(), txn.Prefix(fmt.Sprintf("%04d", i)), ScanOptions{}) {
				return err
			}
			return nil
		}
		full := func() *Txn {
			tx := c.Begin()
			for i := range 10_000 {
				require.NoError(t, scan(tx, i))
			}
			require.NoError(t, tx.Put("x", nil))
			return tx
		}
		_, err := full().Commit(t.Context())
		require.NoError(t, err)
		require.Equal(t, 10_000, len(s.commits[0].GetRanges()))

		tx := full()
		requireLimit(t, scan(tx, 10_000), "scans of a transaction", 10_000, 10_001)
		_, err = tx.Commit(t.Context())
		require.ErrorIs(t, err, txn.ErrLimit)
	})
}

// TestCommitWaitsForEarlierCommitsAtItsShard tests this limit with a smaller option.
func TestDefaultLimitOfBackgroundCommits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		require.Equal(t, 4096, dialFake(t, &fake{}).limiter.limit)
	})
}
