package servers_test

import (
	"context"
	"errors"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/viewline/viewline/clerk"
	"github.com/viewline/viewline/internal/testing/testutil"
)

var errLost = errors.New("the total is not 100")

// failureMode is a way in which a transaction function reports that its reads are inconsistent.
type failureMode struct {
	how      string
	complain func(ctx context.Context, end func(), tx *clerk.Txn) error
	ended    bool
}

func failureModes(t *testing.T) []failureMode {
	return []failureMode{
		{how: "it returns the error", complain: func(context.Context, func(), *clerk.Txn) error { return errLost }},
		{how: "it has called Abort", complain: func(_ context.Context, _ func(), tx *clerk.Txn) error {
			tx.Abort()
			return errLost
		}},
		{how: "it has called Commit", complain: func(ctx context.Context, _ func(), tx *clerk.Txn) error {
			_, err := tx.Commit(ctx)
			require.ErrorIs(t, err, clerk.ErrCommitInUpdate)
			return errLost
		}},
		{how: "it panics", complain: func(context.Context, func(), *clerk.Txn) error { panic(errLost) }},
		{how: "its context has ended", ended: true, complain: func(_ context.Context, end func(), _ *clerk.Txn) error {
			end()
			return errLost
		}},
	}
}

// The test moves money between the two reads of a function, which then sees a total that never existed. However the
// function reports that, Update does not return it as a validated result.
func TestUpdateDoesNotTrustInconsistentReads(t *testing.T) {
	withRaftInFull(t, 2, func(t *testing.T, w *world) {
		w.start()
		defer w.close()
		c := w.clerk(t, "one", func(o *clerk.Options) { o.Concurrency = clerk.Speculative })
		other := w.clerk(t, "other")
		one, two := keyOn(c, 1, "a"), keyOn(c, 2, "b")
		within := func(t *testing.T) context.Context {
			ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
			t.Cleanup(cancel)
			return ctx
		}
		share := func(a, b string) {
			require.NoError(t, other.Update(within(t), func(tx *clerk.Txn) error {
				return errors.Join(tx.Put(one, []byte(a)), tx.Put(two, []byte(b)))
			}))
		}
		for _, test := range failureModes(t) {
			share("100", "0")
			ctx, end := context.WithCancel(within(t))
			runs := 0
			err := c.Update(ctx, func(tx *clerk.Txn) error {
				runs++
				a, err := tx.Get(ctx, one)
				require.NoError(t, err)
				if runs == 1 {
					share("0", "100")
				}
				b, err := tx.Get(ctx, two)
				require.NoError(t, err)
				if number(a)+number(b) != 100 {
					return test.complain(ctx, end, tx)
				}
				return nil
			})
			end()
			if !test.ended {
				require.NoError(t, err, test.how)
				require.Equal(t, 2, runs, test.how)
				continue
			}
			require.NotErrorIs(t, err, errLost)
			require.ErrorIs(t, err, clerk.ErrAborted)
			require.ErrorIs(t, err, context.Canceled)
			require.ErrorContains(t, err, errLost.Error(), "the error is reported as unvalidated")
		}

		// An error based on consistent reads is returned unchanged.
		share("1", "1")
		lost := func(tx *clerk.Txn) error {
			a, err := tx.Get(within(t), one)
			require.NoError(t, err)
			require.Equal(t, 1, number(a))
			return errLost
		}
		require.Equal(t, errLost, c.Update(within(t), lost))
		require.PanicsWithError(t, errLost.Error(), func() {
			_ = c.Update(within(t), func(tx *clerk.Txn) error { panic(lost(tx)) })
		})
		require.NoError(t, c.Close())
		require.NoError(t, other.Close())
	})
}

func number(value []byte) int {
	n, _ := strconv.Atoi(string(value))
	return n
}

// The inner Update conflicts with the outer one on every attempt. When the context ends, the error names the key.
func TestNestedUpdateErrorNamesTheKey(t *testing.T) {
	withRaftInFull(t, 1, func(t *testing.T, w *world) {
		w.start()
		defer w.close()
		c := w.clerk(t, "one")
		for last := range testutil.Size[time.Duration](3, 20) { // so that the context ends at every point of a run
			ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second+last*time.Millisecond)
			err := c.Update(ctx, func(tx *clerk.Txn) error {
				if _, err := tx.Get(ctx, "counter"); err != nil && !errors.Is(err, clerk.ErrNotFound) {
					return err
				}
				if err := c.Update(ctx, func(inner *clerk.Txn) error { // without its read, it could come after the outer one
					_, err := inner.GetMulti(ctx, "counter")
					return errors.Join(err, inner.Put("counter", []byte("inner")))
				}); err != nil {
					return err
				}
				return tx.Put("counter", []byte("outer"))
			})
			cancel()
			require.ErrorIs(t, err, context.DeadlineExceeded)
			require.ErrorContains(t, err, `stale read on ["counter"]`)
		}
		require.NoError(t, c.Close())
	})
}
