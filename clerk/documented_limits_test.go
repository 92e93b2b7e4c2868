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

// TestCommitDoesNotWaitForAnUnreachableShard tests this limit with a smaller option.
func TestDefaultLimitOfBackgroundCommits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		require.Equal(t, 4096, dialFake(t, &fake{}).limiter.limit)
	})
}

func TestLimitsBeforeAnUpgrade(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, c := startStore(t)
		s.format = 0
		update := func(scans int, written string) error {
			return c.Update(t.Context(), func(tx *Txn) error {
				for range scans {
					for _, err := range tx.Scan(t.Context(), Range{To: "a"}, ScanOptions{KeysOnly: true}) {
						require.NoError(t, err)
					}
				}
				return tx.Put(written, nil)
			})
		}
		requireLimit(t, update(1001, "0"), "scans of a transaction", 1000, 1001)
		require.NoError(t, update(1000, "0"))
		for i := range 10_000 {
			s.put(fmt.Sprint(i), "")
		}
		require.NoError(t, update(1, "0"))
		err := update(1, "new")
		requireLimit(t, err, "keys of a transaction", 10_000, 10_001)
		require.ErrorIs(t, err, ErrUpgrade)
		require.ErrorContains(t, err, "`viewline upgrade`")
		require.Len(t, s.commits, 2)
		s.format = 10
		require.NoError(t, update(1, "new"))
	})
}
